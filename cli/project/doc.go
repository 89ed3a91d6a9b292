// Package project has the commands for the services and jobs of a Compose project, such as `mezzo up` and `mezzo down`.
// A command submits a change to the leader, and then follows its rollout.
package project
