package schedules

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
)

// newScheduleDelete returns the 'schedule delete' command. Runs that the schedule has already started are not killed.
func newScheduleDelete() *cobra.Command {
	var cf cli.ClientFlags
	c := cf.Command("delete NAME", "Delete a schedule; its runs keep running", cobra.ExactArgs(1),
		func(ctx context.Context, cl *client.Client, args []string, asJSON bool) error {
			if err := cl.DeleteSchedule(ctx, args[0]); err != nil {
				return err
			}
			// DeleteSchedule returns no result, so build the JSON output here.
			return cli.Show(asJSON, api.DeletedSchedule{Name: args[0], Deleted: true, Repeated: cf.Repeated()}, func(w io.Writer) {
				fmt.Fprintf(w, "%s is deleted\n", args[0])
			})
		})
	c.Example = "  ha-dispatcher schedule delete nightly"
	return c
}
