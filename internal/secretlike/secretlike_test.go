package secretlike

import (
	"strings"
	"testing"
)

func TestVariable(t *testing.T) {
	for pair, want := range map[string]bool{
		"API_TOKEN=x": true, "PGPASSWORD=x": true, "db_pass=x": true, "AWS_SECRET_ACCESS_KEY=x": true, "SECRET_KEY_BASE=x": true,
		"DATABASE_URL=postgres://app:x@db/shop": true, "MYSQL_PWD=x": true,
		"PWD=/home/ann": false, "TOKEN_TTL=60": false, "IMAGE=web:1@sha256:0": false,
		"API_TOKEN=": false, "KEYBOARD=de": false, "MAX_TOKENS=100": false, "SSH_KEY_FILE=/k": false,
		"AWS_ACCESS_KEY_ID=x": false, "PUBLIC_KEY=x": false, "DATABASE_URL=postgres://app@db:5432/a:b@c": false, "_=x": false,
	} {
		if name, value, _ := strings.Cut(pair, "="); Variable(name, value) != want {
			t.Errorf("%s: want %t", pair, want)
		}
	}
}
