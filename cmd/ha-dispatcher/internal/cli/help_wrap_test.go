package cli

import "testing"

func TestTheMeaningOfALongTermGetsItsOwnLineIfThereIsNoRoom(t *testing.T) {
	const term = "  {{HA_DISPATCHER_PREVIOUS_SCHEDULED_DATE}}"
	for width, want := range map[int]string{
		80: term + "  the previous scheduled date\n",
		50: term + "\n      the previous scheduled date\n",
	} {
		if got := wrapDescription(term+"  the previous scheduled date", width); got != want {
			t.Errorf("%d columns: got %q, want %q", width, got, want)
		}
	}
}
