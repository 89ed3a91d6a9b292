// Package v1 contains the generated messages of mesos.v1: IDs, resources, tasks, agents, offers and
// their components. The .proto files in this directory were written for mezzo, with the field names,
// numbers and defaults of Mesos's v1 API. Their comments are the reference documentation.
//
// Optional fields are pointers. Read them with the getters, which apply the defaults. For map keys
// and logs, use the ID types of package ids.
package v1
