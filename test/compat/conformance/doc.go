// Package conformance lets Docker Compose judge mezzo: both run the same files, and must give the same answers.
//
// Each directory of testdata is a project with these files:
//
//	compose.yaml   an ordinary Compose file
//	story.sh       types commands, and prints one answer on each line: "question: answer"
//	docker.txt     the answers of real Docker Compose
//	mezzo.txt      the answers that may differ: "question: answer  # row", with a row of cli/compose/differences.go
//	               or a key that the plan shows as adapted
//
// TestMezzo compares mezzo with the recorded answers, and needs no Docker. TestDocker records them; `make conformance`
// runs both. testdata/library.sh has the functions for stories. To run one story:
//
//	MEZZO_BIN=$PWD/bin/mezzo go test ./test/compat/conformance -run TestMezzo -stories life
//
// docs/design/compose.md#conformance-with-docker-compose gives the reasons.
package conformance
