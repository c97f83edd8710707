// Package cli has what all commands of ha-dispatcher share.
//
//   - Connections: [ClientCommand] makes a command that calls a server. [ClientFlags] and [WithClient] are its parts,
//     for a command that needs more control.
//   - Output: [Show] prints a table or JSON, and [NewTable] starts a table elsewhere. Pass text from a server
//     through [Plain].
//   - Exit codes: return [UsageError] or [WithExitCode]; any other error means [ExitFailed].
//   - Flags: another flag is refused as a value, and so is an empty one, unless the flag is [Optional].
//   - Files of flags: [ApplyConfig] sets a command's flags from a configuration file.
//   - Consent: a command that would do harm by mistake calls [Consent] first.
//   - Help: [GroupFlags] and [GroupCommands] divide long lists. Descriptions are wrapped to fit the terminal, except
//     for indented code. In examples, put each comment on its own line, because only those lines are wrapped.
//   - The program: [ApplyConventions] completes a tree of commands, and [Run] runs it.
package cli
