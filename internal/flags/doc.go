// Package flags reads the configuration of a daemon from the same sources as Mesos's
// daemons. In order of decreasing precedence, they are:
//
//	--name=value  --name value  --name (true)  --no-name (false)
//	MEZZO_NAME=value, then MESOS_NAME=value; lower case works too
//	/path.d/*.conf: the drop-ins of --config=/path; a later name overrides an earlier one
//	--config=/path: a file with lines name=value or name="value" # comment (docs/operation/configuration.md)
//	the default: the value that the flag's Go variable had when the flag was registered
//
// A name may be written with dashes instead of underscores: --work-dir.
//
// A value "file:///path" is replaced by the content of that file without surrounding
// white space, except for flags that are paths. An empty environment variable counts as
// not set.
//
// An unknown flag is an error on the command line and in the file. In the environment it
// is only reported, because Mesos also passes MESOS_* variables to tasks and libraries.
package flags
