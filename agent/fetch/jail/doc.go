// Package jail confines a child process of the agent, so that it can work for a tenant without the
// agent's privileges.
//
// The agent starts the child with the flags of Namespaces. The child still runs as root, and
// calls Enter before it touches anything that a tenant controls. Enter narrows what the child sees,
// sets its limits, and then gives up root for good. The child confines itself because the agent's
// program, which it runs, is not part of any View.
//
// An agent that is not root can't run containers, but tests create one. Its children keep their
// user and their view, and only get the limits.
package jail
