package admin

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/textfile"
)

// newQueueWebhook returns the 'queue webhook' command.
func newQueueWebhook() *cobra.Command {
	c := &cobra.Command{Use: "webhook", Short: "Report a queue's failures to a chat tool or another program"}
	c.AddCommand(newWebhookSet(), newWebhookList(),
		newWebhookAction("test", "Send a test message to a queue's webhook", "the receiver has accepted the test", (*client.Client).TestWebhook),
		newWebhookAction("remove", "Remove a queue's webhook", "the webhook is removed", (*client.Client).RemoveWebhook))
	return c
}

// newWebhookSet returns the 'queue webhook set' command.
func newWebhookSet() *cobra.Command {
	var urlFile, secretFile string
	c := cli.ClientCommand("set QUEUE --url-file FILE", "Set a queue's webhook, and print its secret once", cobra.ExactArgs(1),
		func(ctx context.Context, cl *client.Client, args []string, asJSON bool) error {
			w, err := readWebhook(urlFile, secretFile)
			if err != nil {
				return err
			}
			if _, err := cl.SetWebhook(ctx, args[0], w); err != nil || secretFile != "" {
				return err
			}
			return cli.Show(asJSON, map[string]string{"secret": w.Secret}, func(out io.Writer) { fmt.Fprintln(out, w.Secret) })
		})
	c.Long = `Sets the URL that is called when a job of the queue fails for good or is stuck, and when a schedule misses a run.
If QUEUE is '*', the webhook applies to all queues that have no webhook of their own, except private queues.

The URL is a secret, so it is read from a file, and never shown again. Without --secret-file, the command generates the secret
that signs the requests, and prints it.`
	c.Example = `  ha-dispatcher queue webhook set etl --url-file slack.url
  ha-dispatcher queue webhook test etl`
	c.Flags().StringVar(&urlFile, "url-file", "", "file with the URL, or /dev/stdin (required)")
	c.Flags().StringVar(&secretFile, "secret-file", "", "file with a secret that the receiver already has")
	return c
}

// readWebhook reads a URL and a secret from their files. Without secretFile, the secret is random.
func readWebhook(urlFile, secretFile string) (api.NewWebhook, error) {
	if urlFile == "" || strings.Contains(urlFile, "://") {
		return api.NewWebhook{}, cli.UsageError("--url-file must name a file with the URL, because others can see a command's arguments")
	}
	key := make([]byte, 32)
	rand.Read(key)
	secret := []byte(api.WebhookSecretPrefix + base64.StdEncoding.EncodeToString(key))
	url, err := textfile.Read(urlFile)
	if err == nil && secretFile != "" {
		secret, err = textfile.Read(secretFile)
	}
	return api.NewWebhook{URL: strings.TrimSpace(string(url)), Secret: strings.TrimSpace(string(secret))}, err
}

// newWebhookAction returns a command that calls action for a queue, and then prints done.
func newWebhookAction(
	verb, short, done string, action func(*client.Client, context.Context, string) (*api.WebhookList, error),
) *cobra.Command {
	c := cli.ClientCommand(verb+" QUEUE", short, cobra.ExactArgs(1),
		func(ctx context.Context, cl *client.Client, args []string, asJSON bool) error {
			list, err := action(cl, ctx, args[0])
			if err != nil {
				return err
			}
			return cli.Show(asJSON, list.Webhooks, func(w io.Writer) { fmt.Fprintln(w, done) })
		})
	c.Example = "  ha-dispatcher queue webhook " + verb + " etl"
	return c
}

// newWebhookList returns the 'queue webhook list' command.
func newWebhookList() *cobra.Command {
	c := cli.ClientCommand("list", "List the webhooks, without their URLs", cobra.NoArgs,
		func(ctx context.Context, cl *client.Client, _ []string, asJSON bool) error {
			list, err := cl.Webhooks(ctx)
			if err != nil {
				return err
			}
			return cli.Show(asJSON, list.Webhooks, func(w io.Writer) {
				fmt.Fprintln(w, "QUEUE\tSET\tBY\tUNDELIVERED\tFAILING SINCE\tPROBLEM")
				for _, h := range list.Webhooks {
					fmt.Fprintf(w, "%s\t%s\t%s\t%d\t%s\t%s\n", cli.Plain(h.Queue), optionalTime(&h.ChangedAt), cmp.Or(cli.Plain(h.ChangedBy), "-"),
						h.Undelivered, optionalTime(h.FailingSince), cmp.Or(cli.Plain(h.Problem), "-"))
				}
			})
		})
	c.Example = "  ha-dispatcher queue webhook list"
	return c
}
