package jobs

import (
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
)

// newAddress returns the 'address' command.
func newAddress() *cobra.Command {
	var cf cli.ClientFlags
	var user string
	var wait bool
	c := &cobra.Command{
		Use:   "address NAME",
		Short: "Print where a named driver is running now",
		Long: `Prints HOST:PORT of your running driver with this name. The port is that of Spark Connect or the Thrift server, or else
the first port that the driver has reserved. If the driver has no port, only the host is printed. A restarted driver may move,
so run the command before each connection. A server takes a few seconds to start accepting clients.

Several users can have drivers with the same name. To find another user's driver, add --user.`,
		Example: `  ha-dispatcher address analytics --user ann

  # Connect to your own server of Spark Connect
  pyspark --remote "sc://$(ha-dispatcher address --wait analytics)"`,
		Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			return cli.WithClient(&cf, func(cl *client.Client) error {
				a, err := cl.Address(c.Context(), args[0], user)
				for err == nil && a.Address == "" && wait && retry.Sleep(c.Context(), 500*time.Millisecond) {
					a, err = cl.Address(c.Context(), args[0], user)
				}
				switch {
				case err != nil:
					return err
				case a.Address == "":
					return fmt.Errorf("%s is %s, with no address yet; add --wait, or see 'ha-dispatcher status %[1]s'", cli.Plain(a.ID), a.State)
				case cf.JSON:
					return cli.PrintJSON(os.Stdout, a)
				}
				_, err = fmt.Println(cli.Plain(a.Address))
				return err
			})
		},
	}
	cf.Register(c)
	c.Flags().StringVar(&user, "user", "", "the driver's owner (default: you)")
	c.Flags().BoolVar(&wait, "wait", false, "if the driver is waiting or restarting, wait until it runs")
	return c
}
