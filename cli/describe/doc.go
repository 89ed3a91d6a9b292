// Package describe has `mezzo describe`, which shows one task, service, agent or framework.
package describe
