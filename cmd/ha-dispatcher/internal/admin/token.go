package admin

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

// newToken returns the 'token' command, whose subcommands manage the tokens that are stored in the cluster's state.
// Those in the file of 'serve --auth-tokens' are separate.
func newToken() *cobra.Command {
	c := &cobra.Command{
		Use: "token", Short: "Create, renew and revoke tokens for clients",
		Long: `Manages the tokens that clients authenticate with. A token is valid on all nodes.

You need the operate role to list, create or revoke tokens.
To create the
first token, or if all are lost, authenticate with a token from the 'serve --auth-tokens' file.`,
	}
	c.AddCommand(newTokenCreate(), newTokenRenew(), newTokenList(), newTokenRevoke())
	return c
}

// newTokenCreate returns the 'token create' command.
func newTokenCreate() *cobra.Command {
	var t api.NewToken
	var validDays int
	c := cli.ClientCommand("create NAME --role ROLE", "Create a token, and print its secret once", cobra.ExactArgs(1),
		func(ctx context.Context, cl *client.Client, args []string, asJSON bool) error {
			if _, err := fsm.ParseRole(t.Role); err != nil {
				return cli.UsageError("--role: %v", err)
			}
			t.Name = args[0]
			return createToken(ctx, cl, t, validDays, asJSON)
		})
	c.Long = `Creates a token and prints its secret. The cluster stores only a hash, so you cannot display the secret again.
The role says what the token allows:

  read     see jobs and their output, except in other teams' private queues; secret settings are redacted
  submit   also submit drivers, and kill those of the same user
  operate  do everything`
	c.Example = `  # Save a token in a file that only you can read, unless it has one already
  test -s ci.token || (umask 077
    ha-dispatcher token create ci --role submit --days 90 > ci.token)

  # Use it
  ha-dispatcher submit --token-file ci.token --command date`

	fl := c.Flags()
	fl.StringVar(&t.Role, "role", "", "what the token allows: read, submit or operate (required)")
	fl.StringVar(&t.User, "user", "",
		"user that the token belongs to; tokens of the same user can kill each other's drivers (default: NAME)")
	fl.IntVar(&validDays, "days", 0, "number of days until the token expires; 0 means never")
	return c
}

// newTokenRenew returns the 'token renew' command.
func newTokenRenew() *cobra.Command {
	var validDays int
	var c *cobra.Command // declared first, because the action refers to it
	c = cli.ClientCommand("renew NAME NEW-NAME", "Create a token with the user and role of another", cobra.ExactArgs(2),
		func(ctx context.Context, cl *client.Client, args []string, asJSON bool) error {
			list, err := cl.Tokens(ctx)
			if err != nil {
				return err
			}
			i := slices.IndexFunc(list.Tokens, func(t api.Token) bool { return t.Name == args[0] })
			if i < 0 {
				return fmt.Errorf("no token has the name %q. If it is gone, use 'ha-dispatcher token create' with its user as --user", args[0])
			}
			old := list.Tokens[i]
			if !c.Flags().Changed("days") && old.ExpiresAt != nil {
				validDays = max(int(old.ExpiresAt.Sub(old.CreatedAt).Round(day)/day), 1)
			}
			return createToken(ctx, cl, api.NewToken{Name: args[1], Role: old.Role, User: old.User}, validDays, asJSON)
		})
	c.Long = `Creates the token NEW-NAME with the user and role of NAME, and prints its secret. Clients that switch to the new
token still own their jobs and run names. The old token stays valid until it expires or you revoke it.`
	c.Example = `  test -s ci-2.token || (umask 077
    ha-dispatcher token renew ci ci-2 > ci-2.token)`
	c.Flags().IntVar(&validDays, "days", 0, "number of days until the token expires; 0 means never (default: the old token's lifetime)")
	return c
}

// createToken creates t. Unless asJSON is set, it prints only the secret, so that the output can be used as a token file.
func createToken(ctx context.Context, cl *client.Client, t api.NewToken, validDays int, asJSON bool) error {
	if validDays < 0 || validDays > maxTokenDays {
		return cli.UsageError("--days %d: must be from 0 to %d", validDays, maxTokenDays)
	}
	t.DurationMs = int64(validDays) * day.Milliseconds()
	secret, err := cl.CreateToken(ctx, t)
	if err != nil {
		return err
	}
	if asJSON {
		err = cli.PrintJSON(os.Stdout, api.CreatedToken{Name: t.Name, Secret: secret})
	} else {
		_, err = fmt.Println(secret)
	}
	if err != nil {
		return fmt.Errorf("the token %q exists, but its secret is lost; revoke it, and create another: %w", t.Name, err)
	}
	return nil
}

const day = 24 * time.Hour

// maxTokenDays limits --days to about a century. That is long enough for any use, and keeps the time.Duration from
// overflowing.
const maxTokenDays = 36500

// newTokenList returns the 'token list' command.
func newTokenList() *cobra.Command {
	c := cli.ClientCommand("list", "List the tokens, without their secrets", cobra.NoArgs,
		func(ctx context.Context, cl *client.Client, _ []string, asJSON bool) error {
			list, err := cl.Tokens(ctx)
			if err != nil {
				return err
			}
			return cli.Show(asJSON, list.Tokens, func(w io.Writer) {
				fmt.Fprintln(w, "NAME\tROLE\tUSER\tCREATED\tBY\tEXPIRES")
				for _, t := range list.Tokens {
					expires := "never"
					if t.ExpiresAt != nil {
						expires = t.ExpiresAt.Local().Format(time.DateTime)
					}
					fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\n", cli.Plain(t.Name), t.Role, cli.Plain(t.User),
						t.CreatedAt.Local().Format(time.DateTime), cli.Plain(t.CreatedBy), expires)
				}
			})
		})
	c.Example = "  ha-dispatcher token list"
	return c
}

// newTokenRevoke returns the 'token revoke' command.
func newTokenRevoke() *cobra.Command {
	c := cli.ClientCommand("revoke NAME", "Revoke a token on all nodes", cobra.ExactArgs(1),
		func(ctx context.Context, cl *client.Client, args []string, asJSON bool) error {
			out, err := cl.Revoke(ctx, args[0])
			if err != nil {
				return err
			}
			// If this was its user's last token, that user's schedules keep running. Warn about them after the
			// confirmation.
			if len(out.Schedules) > 0 {
				defer fmt.Fprintf(os.Stderr, "warning: %s\n  %s\n",
					cli.Plain(out.Advice), cli.PlainLines(strings.Join(out.Schedules, "\n  ")))
			}
			return cli.Show(asJSON, out, func(w io.Writer) {
				fmt.Fprintf(w, "%s is revoked\n", cli.Plain(args[0]))
			})
		})
	c.Example = "  ha-dispatcher token revoke ci"
	return c
}
