package admin

import (
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/internal/nodeadmin"
)

// newTLS returns the 'tls' command with its only subcommand, 'create', which needs no server.
func newTLS() *cobra.Command {
	c := &cobra.Command{Use: "tls", Short: "Create and renew certificates for the nodes"}
	var dir string
	var days int
	create := &cobra.Command{
		Use:   "create NODE=HOST[,HOST...]...",
		Short: "Create a CA, and a key and a certificate for each node",
		Long: `Creates a CA, and a key and a certificate for each node. A certificate is valid for the node's
id, its hosts and localhost, so you can use it for Raft, the REST API and the web UI.

To renew certificates or to add nodes, run the command again with the same --dir. It keeps the CA.`,
		Example: `  # Create the files for three nodes, and copy those of n1 to its host
  ha-dispatcher tls create n1=h1 n2=h2 n3=h3,10.0.0.3
  scp certs/n1/* h1:/etc/ha-dispatcher`,
		Args: cobra.MinimumNArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			validity, err := nodeadmin.Validity(days)
			if err != nil {
				return err
			}
			return createCertificates(dir, args, validity)
		},
	}
	create.Flags().StringVar(&dir, "dir", "certs", "directory for the files; keep its ca.key secret, and do not copy it to the nodes")
	create.Flags().IntVar(&days, "days", 365, "number of days until the nodes' certificates expire")
	c.AddCommand(create)
	return c
}

// createCertificates issues a key and a certificate in dir for each of nodes, which have the form NODE=HOST[,HOST...],
// and prints how to use them. The certificates expire after validity. A CA is created only if dir has none.
func createCertificates(dir string, nodes []string, validity time.Duration) error {
	if err := nodeadmin.CreateCertificates(os.Stdout, dir, nodes, validity); err != nil {
		return err
	}
	fmt.Println("\nCopy the files of each node to its host, for 'serve --raft-key node.key --raft-cert node.pem --raft-ca ca.pem',\n" +
		"and --rest-key, --rest-cert, --webui-key and --webui-cert. A running node notices new files.")
	return nil
}
