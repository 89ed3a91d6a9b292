// Package services runs services and jobs for users without a framework of their own. It serves the API of
// package api/services, and works only while its master leads.
//
//	HTTP API ──▶ tenant (one goroutine) ──▶ services/core ──▶ effects
//	                 ▲          │ 1. saves records in the log
//	   offers,       │          │ 2. launches, kills, acknowledges, answers the user
//	   statuses      │          ▼
//	             scheduler.Client ──▶ the master's public API, in the same process, as the tenant's principal
//
// A tenant is a principal and a role. Each has its own framework, core and records, so that secrets, volumes, user
// IDs, quota and rules apply as for any other framework. Without tenants nothing runs here.
// docs/design/030-acting-for-a-user.md explains how the tenant's permissions reach its framework.
//
// This package is a shell: it does I/O and uses the clock.
package services
