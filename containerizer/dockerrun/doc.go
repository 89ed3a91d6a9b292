// Package dockerrun parses the options of `docker run` that frameworks pass in
// DockerInfo.parameters, and translates them to container settings.
//
// The table in table.go lists every option of docker run: supported options with their effect, and
// unsupported ones with the reason and an alternative. No option is silently ignored. The option
// tables in docs/reference/docker.md are generated from it.
//
// This package only parses. Its caller, mezzo/agent/launch, checks whether the agent permits a
// setting.
//
//mezzo:pure package
package dockerrun
