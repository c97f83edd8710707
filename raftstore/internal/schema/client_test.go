package schema

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/ordered"
)

func TestWhichClientsAreOutdated(t *testing.T) {
	type (
		dollars  int
		cents    int
		oldPrice struct{ Price dollars }
		price    struct{ Price cents }
		grown    struct {
			Price      cents
			Tax, Stock int
		}
		mixed struct {
			Price      dollars
			Tax, Stock int
		}
		lowerCase struct {
			Price dollars `json:"price"`
		}
		lowerCaseStock struct {
			Price dollars `json:"price"`
			Stock int     `json:"stock"`
		}
		stocked struct {
			Price dollars
			Stock int
		}
		tagged struct {
			Cost cents `json:"price"`
		}
		until      struct{ Until time.Time }
		maybeUntil struct{ Until *time.Time }
		twoCases   struct {
			ID    int
			Other int `json:"id"`
		}
		oneCase  struct{ ID, Other int }
		optional struct{ Price *dollars }
		name     struct{ Name string }
		title    struct{ Title string }
		both     struct{ Name, Title string }
		oldPlace struct{ City, Phone string }
		Place    struct{ City string }
		person   struct {
			Place
			Phone string
		}
		oldState struct {
			Prices ordered.Map[string, []*oldPrice]
		}
		state struct{ Prices ordered.Map[string, []price] }
	)
	const served = ""
	for what, c := range map[string]struct {
		from, to, route, client any
		writer, reader          string // the start of what FindOutdated returns
	}{
		"names in lower case":         {dollars(0), cents(0), price{}, lowerCase{}, "arguments.Price ", "result.Price "},
		"a new field in lower case":   {oldPrice{}, stocked{}, stocked{}, lowerCaseStock{}, served, served},
		"a new field is missing":      {oldPrice{}, stocked{}, stocked{}, oldPrice{}, "arguments.Stock ", served},
		"an old type and new fields":  {oldPrice{}, grown{}, grown{}, mixed{}, "arguments.Price ", "result.Price "},
		"a value became a pointer":    {oldPrice{}, optional{}, optional{}, oldPrice{}, "arguments.Price ", "result.Price "},
		"any for a pointer":           {oldPrice{}, optional{}, optional{}, struct{ Price any }{}, served, served},
		"a new type and a new tag":    {oldPrice{}, tagged{}, tagged{}, oldPrice{}, "arguments.Price ", "result.Price "},
		"a part under a new Go name":  {oldPrice{}, tagged{}, cents(0), dollars(0), "arguments is", "result is"},
		"a key of a converted map":    {map[dollars]int{}, map[cents]int{}, price{}, oldPrice{}, "arguments.Price ", "result.Price "},
		"a time became a pointer":     {until{}, maybeUntil{}, maybeUntil{}, until{}, "arguments.Until ", "result.Until "},
		"raw JSON for a pointer":      {until{}, maybeUntil{}, maybeUntil{}, struct{ Until json.RawMessage }{}, served, served},
		"names that differ in case":   {twoCases{}, oneCase{}, oneCase{}, twoCases{}, "arguments.I", "result.I"},
		"a list of converted values":  {map[dollars]int{}, map[cents]int{}, map[cents]int{}, map[dollars]int{}, "arguments", "result"},
		"both names of a field":       {name{}, title{}, title{}, both{}, served, served},
		"a map for a struct":          {dollars(0), cents(0), price{}, map[string]dollars{}, "arguments.Price ", "result.Price "},
		"a struct for a map":          {dollars(0), cents(0), map[string]cents{}, oldPrice{}, "arguments[*] ", "result[*] "},
		"a field has moved outward":   {oldPlace{}, Place{}, person{}, person{}, served, served},
		"an embedded struct":          {name{}, title{}, struct{ title }{}, name{}, "arguments.Name ", "result.Name "},
		"a part of a converted state": {oldState{}, state{}, price{}, oldPrice{}, "arguments.Price ", "result.Price "},
		"the same part, up to date":   {oldState{}, state{}, price{}, price{}, served, served},
	} {
		conversions := WithInnerConversions([]Conversion{{From: reflect.TypeOf(c.from), To: reflect.TypeOf(c.to)}})
		route, client := reflect.TypeOf(c.route), reflect.TypeOf(c.client)
		service := DescribeRoute(route, route, conversions)
		check := func(arguments, result reflect.Type, want string) {
			found := FindOutdated(assert.Must(Parse(DescribeRoute(arguments, result, nil).JSON)), service)
			if want != served {
				found = found[:min(len(found), len(want))]
			}
			assert.Equal(t, what, found, want)
		}
		check(client, route, c.writer)
		check(route, client, c.reader)
	}
}

// translatingView and translatingClient stand for types whose methods add or fill in Paid.
type (
	translatingView   struct{ Status string }
	translatingClient struct{ Paid bool }
)

func (translatingView) MarshalJSON() ([]byte, error) {
	return []byte(`{"Paid":false,"Status":""}`), nil
}
func (*translatingClient) UnmarshalJSON([]byte) error { return nil }

func TestWhichClientsOfAViewAreOutdated(t *testing.T) {
	type (
		cents   int64
		paid    struct{ Paid bool }
		status  struct{ Status string }
		state   struct{ State string }
		amount  struct{ Amount cents }
		float   struct{ Amount float64 }
		dropped struct {
			Paid   roundtrip.Dropped
			Status string
		}
		both struct {
			Paid   bool
			Status string
		}
		more       struct{ Status, Note string }
		due        struct{ Status, DueAt string }
		oldInvoice struct {
			Paid     bool
			Amount   float64
			Fees     []float64
			Count    int
			DaysLeft int
		}
		invoice struct {
			Paid          roundtrip.Dropped
			Status, DueAt string
			Amount        cents
			Fees          []cents
			Count         int64
		}
		oldNote    struct{ Text, Author string }
		note       struct{ Text string }
		snakeCased struct {
			DaysLeft int64 `json:"days_left"`
		}
	)
	conversions := WithInnerConversions([]Conversion{
		{From: reflect.TypeFor[oldInvoice](), To: reflect.TypeFor[invoice]()},
		{From: reflect.TypeFor[oldNote](), To: reflect.TypeFor[note]()},
	})
	const served = ""
	for what, c := range map[string]struct {
		view, client any
		want         string // the path that FindOutdated names
	}{
		"a replaced field":                  {status{}, paid{}, "result.Paid"},
		"a pointer to it":                   {status{}, struct{ Paid *bool }{}, "result.Paid"},
		"a view in a list":                  {[]*status{}, []paid{}, "result[*].Paid"},
		"an embedded view":                  {struct{ status }{}, paid{}, "result.Paid"},
		"a view that has dropped the field": {dropped{}, paid{}, "result.Paid"},
		"another name for the replacement":  {state{}, paid{}, "result.Paid"},
		"a view with a joined field":        {struct{ Count, Name, State int }{}, struct{ Count, Name, DaysLeft int }{}, "result.DaysLeft"},
		"one of two replacements":           {due{}, both{}, "result.Paid"},
		"underscores and a wider number":    {due{}, snakeCased{}, "result.days_left"},
		"an old type":                       {amount{}, float{}, "result.Amount"},
		"a list of an old type":             {struct{ Fees []cents }{}, struct{ Fees []float64 }{}, "result.Fees"},

		"both fields":                      {more{}, both{}, served},
		"both fields, and another view":    {state{}, both{}, served},
		"neither field":                    {more{}, struct{ Note string }{}, served},
		"a client that has dropped it":     {status{}, struct{ Paid roundtrip.Dropped }{}, served},
		"an old route":                     {paid{}, paid{}, served},
		"a view with both fields":          {both{}, paid{}, served},
		"a view without a replacement":     {struct{}{}, paid{}, served},
		"an unrelated field":               {status{}, struct{ Note string }{}, served},
		"an unrelated field with the name": {status{}, struct{ Paid float64 }{}, served},
		"an unrelated struct":              {struct{ SKU, Stock bool }{}, struct{ SKU, Paid bool }{}, served},
		"a field that was only removed":    {state{}, struct{ Author string }{}, served},
		"a view that translates":           {translatingView{}, paid{}, served},
		"a client that translates":         {status{}, translatingClient{}, served},
		"an old route with the old type":   {float{}, float{}, served},
		"a view with a type of its own":    {struct{ Amount time.Duration }{}, float{}, served},
		"a plain number for the new type":  {amount{}, struct{ Amount int64 }{}, served},
		"a number that has become wider":   {struct{ Count int64 }{}, struct{ Count int }{}, served},
	} {
		view, client := reflect.TypeOf(c.view), reflect.TypeOf(c.client)
		assert.Equal(t, what, outdatedPath(view, client, view, conversions), c.want)
		assert.Equal(t, what+", in the arguments", outdatedPath(client, view, view, conversions), served)
	}
}

func TestAViewIsComparedWithEveryConversionToAType(t *testing.T) {
	type (
		first   struct{ Paid bool }
		second  struct{ Stage int }
		invoice struct{ Status string }
		view    struct{ Number, Status string }
	)
	conversions := WithInnerConversions([]Conversion{
		{From: reflect.TypeFor[first](), To: reflect.TypeFor[invoice]()},
		{From: reflect.TypeFor[second](), To: reflect.TypeFor[invoice]()},
	})
	route := reflect.TypeFor[view]()
	assert.Equal(t, "a client of the first release", outdatedPath(route, reflect.TypeFor[first](), route, conversions), "result.Paid")
	assert.Equal(t, "a client of the second", outdatedPath(route, reflect.TypeFor[second](), route, conversions), "result.Stage")
}

// outdatedPath returns the path that FindOutdated names for a client's types, or "". The service has route on both sides.
func outdatedPath(arguments, result, route reflect.Type, conversions []Conversion) string {
	client := assert.Must(Parse(DescribeRoute(arguments, result, nil).JSON))
	path, _, _ := strings.Cut(FindOutdated(client, DescribeRoute(route, route, conversions)), " ")
	return path
}

func TestAClientsSchemaMayHavePartsThatItsKindsLack(t *testing.T) {
	type old struct{ Name []int }
	type later struct{ Name []string }
	route := reflect.TypeFor[later]()
	service := DescribeRoute(route, route, []Conversion{{From: reflect.TypeFor[old](), To: route}})
	for _, types := range []string{
		`"x":{"kind":"struct","elem":"x"}`,
		`"x":{"kind":"struct","members":[{"name":"Name","type":"y"}]},"y":{"kind":"slice","elem":"x","key":"x"}`,
	} {
		client, err := Parse([]byte(`{"roots":{"result":"x"},"types":{` + types + `}}`))
		assert.NoError(t, err)
		assert.Equal(t, "what is outdated in "+types, FindOutdated(client, service), "")
	}
}

func TestAClientMayHaveTwoPointersWhereTheServiceEmbedsAConvertedStruct(t *testing.T) {
	type (
		name  struct{ Name string }
		title struct{ Title string }
	)
	route := reflect.TypeFor[struct{ title }]()
	conversions := []Conversion{{From: reflect.TypeFor[name](), To: reflect.TypeFor[title]()}}
	assert.Equal(t, "a current client", outdatedPath(route, reflect.TypeFor[**title](), route, conversions), "")
	assert.Equal(t, "an outdated client", outdatedPath(route, reflect.TypeFor[**name](), route, conversions), "result.Name")
}
