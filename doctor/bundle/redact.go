package bundle

import (
	"regexp"
	"sync"
)

// removed stands in place of a secret.
const removed = "REMOVED"

// secretName matches the end of a name whose value is secret. Two flags are among them: the variables of executors, and
// Docker's configuration, which may be inline JSON.
const secretName = `(?i:password|passwd|secret|token|credentials?|auth|authorization|(?:api|access|private|secret)[_-]?key|` +
	`environment_variables|docker_config)`

type pattern struct {
	*regexp.Regexp
	replacement string
}

// patterns keep JSON valid: none removes an odd number of quotes or a part of an escape.
var patterns = sync.OnceValue(func() (all []pattern) {
	for _, p := range [][2]string{
		{`-----BEGIN [A-Z ]*PRIVATE KEY-----(?:[\w+/=\s]|\\[nr])*(?:-----END [A-Z ]*PRIVATE KEY-----)?`, removed},
		{`(?i)\bmezzo-(agent|master)-[a-z2-7]{16,}(?:-[a-z2-7]*)?`, "mezzo-$1-" + removed}, // a join token
		{`\beyJ[\w-]{8,}\.[\w.-]*`, removed}, // a signed token
		{`\b(Bearer|Basic) [\w.~+/=-]{8,}`, "$1 " + removed},
		// In a URL: the login, and the query, which may be a signature.
		{`://[^\s"\\/?]*@|://[^\s"\\/:]*:\d*[^\s"\\/\d][^\s"\\]*@`, "://" + removed + "@"},
		{`(://[^\s"\\?]*\?)(?:[^\s"\\]|\\u00[0-9a-f]{2})+`, "${1}" + removed},
		// Values with telling names: quoted inside a quoted text, quoted, and bare. The first two also match the command in
		// the message of a failed launch, whose arguments may include a password.
		{`(` + secretName + `(?:=|\\": ?)|\bcommand )\\"(?:[^"\\]|\\[^"\\]|\\\\\\.|\\\\[^\\])*\\"`, `$1\"` + removed + `\"`},
		{`(` + secretName + `(?:=|": ?)|\bcommand )"(?:[^"\\\n]|\\.)*"`, `$1"` + removed + `"`},
		{`(` + secretName + `=)[^\s"\\]+`, "${1}" + removed},
	} {
		all = append(all, pattern{regexp.MustCompile(p[0]), p[1]})
	}
	return all
})

// Redact returns text without the secrets that it recognizes. Daemons log no secret that they know of, but their logs
// quote errors of other programs, URLs and flags.
func Redact(text []byte) []byte {
	for _, p := range patterns() {
		text = p.ReplaceAll(text, []byte(p.replacement))
	}
	return text
}
