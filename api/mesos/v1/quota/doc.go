// Package quota is generated from mesos.v1.quota: the guarantees and limits of roles.
package quota
