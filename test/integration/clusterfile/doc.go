// Package clusterfile tests `mezzo apply` and `mezzo export` on secured clusters, and the teams that groups of an identity provider give.
package clusterfile
