package sparkconf

import (
	"errors"
	"strings"
)

// ErrUnclosedQuote means that JVM options end inside quotes.
var ErrUnclosedQuote = errors.New("a quote is not closed")

// JavaProperties returns the `spark.*` system properties in JVM options such as
// those in $SPARK_DAEMON_JAVA_OPTS: -Dspark.key=value, or -Dspark.key for an
// empty value. It ignores other options. If a key occurs twice, the last value
// wins, as in a JVM.
//
// Words are split as in Spark's launcher: at whitespace, with single and double
// quotes anywhere in a word. A backslash escapes the next character, except
// inside single quotes. The error is ErrUnclosedQuote.
func JavaProperties(options string) (map[string]string, error) {
	words, err := splitOptions(options)
	if err != nil {
		return nil, err
	}
	out := make(map[string]string)
	for _, word := range words {
		if rest, found := strings.CutPrefix(word, "-D"); found && strings.HasPrefix(rest, "spark.") {
			key, value, _ := strings.Cut(rest, "=")
			out[key] = value
		}
	}
	return out, nil
}

// splitOptions splits options into words by the rules that JavaProperties describes, and removes the quotes and escapes.
func splitOptions(options string) ([]string, error) {
	var (
		words  []string
		word   strings.Builder
		inWord bool // a word has begun, possibly an empty quoted one
		quote  byte // the quote that is open, or 0
	)
	for i := 0; i < len(options); i++ {
		c := options[i]
		switch {
		case c == '\\' && quote != '\'' && i+1 < len(options):
			i++
			word.WriteByte(options[i])
			inWord = true
		case quote == c && quote != 0:
			quote = 0
		case quote == 0 && (c == '\'' || c == '"'):
			quote, inWord = c, true
		case quote == 0 && strings.IndexByte(" \t\r\n", c) >= 0:
			if inWord {
				words = append(words, word.String())
			}
			word.Reset()
			inWord = false
		default:
			word.WriteByte(c)
			inWord = true
		}
	}
	if quote != 0 {
		return nil, ErrUnclosedQuote
	}
	if inWord {
		words = append(words, word.String())
	}
	return words, nil
}
