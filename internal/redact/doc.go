// Package redact hides secrets in the texts that users can read: properties, commands, messages and logs. It
// replaces each secret with [Mask].
//
// It finds secrets in three ways:
//
//   - By name: the value after a name that matches a pattern, in any common notation, such as DB_PASS=x,
//     --password x or "token": "x" (name.go, value.go, scan.go). The names of [DefaultPattern] always count, and
//     spark.redaction.regex adds to them.
//   - By shape: passwords and signatures in URLs, the password options of well-known programs, private keys,
//     and the tokens of well-known services (shape.go).
//   - By content: the secrets that the caller already knows, wherever a text repeats them (known.go).
//
// A nil or empty pattern hides only known secrets and the credentials in URLs.
//
// [Text] redacts free text, and [Value] redacts the value of a property or an environment variable. A [Redactor]
// does the same for many texts with the same known secrets. To learn those of a submission, pass the result of
// [Secrets] through [KnownSecrets]. That is slow, so callers first build an [NGramFilter] of the text, and ask
// [MayContainSecret] whether a part of the submission has any substring in common with it.
//
// The package does no I/O. docs/security.md describes redaction for users.
package redact
