// Package cli implements the commands of mezzo for users and operators, such as run, ps and
// drain. They use only the public HTTP API, so any program can do what they do.
//
// Results go to stdout. Progress and errors go to stderr, and each such line begins with
// "mezzo: ". With -o json, a command that lists or describes prints the types of api/mezzo/views, with the rows of its
// table. Most others print the API's response. logs prints one object per line of output, and run prints its task's
// status updates to stderr.
//
// Exit codes:
//
//	0    success
//	1    an error
//	141  stdout is a broken pipe, as in `mezzo ps | head`
//
// `mezzo run` and `mezzo exec` return the exit code of their command instead, or:
//
//	125  the command could not run
//	126  the command exists but can't be executed
//	127  the command does not exist
//	130  the user interrupted it
//
// This package has the root command, with the help and the style of all commands. Each noun has a package:
//
//	project    up, down, stop, start, pull, services, jobs, scale, restart, releases, rollback
//	run        run, mpirun, queue
//	task       ps, top, exec, attach, cp, port-forward, kill
//	volume     volumes, recover
//	machine    agents, drain
//	role       roles with quota and weights, team usage
//	framework  frameworks with explain
//	cluster    doctor, network, ui, and admin with authority, backup, limits, profile and repository
//	clusterfile  apply, export
//	masterlog  admin replog and admin state, which also read the files and the private protocol of the masters
//	auth       login, logout, context with kubeconfig, user, team, whoami, acl
//
// The packages describe, image, logs, registry, secret and selftest each have the command of that name. What they share is below internal:
// cmdutil builds a command and its client, resolve finds the object that a user means, and output formats it.
//
// The commands make these calls:
//
//	all that list or find   /views                master           (only in mezzo)
//	kill                    KILL_TASK             master /api/v1   (only in mezzo)
//	agents de-, reactivate  DEACTIVATE_AGENT, …   master /api/v1
//	drain                   DRAIN_AGENT           master /api/v1
//	roles weights           …_WEIGHTS             master /api/v1
//	roles quota set, rm     UPDATE_QUOTA          master /api/v1
//	run, mpirun             /services/one-offs    master           (only in mezzo)
//	logs, run               /state, /files        agent
//	exec, attach, run -i    …_CONTAINER_…         agent /api/v1
package cli
