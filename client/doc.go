// Package client is the Go client of a mezzo cluster. The mezzo command makes its requests with it.
//
// A [Client] finds the leader among the masters, waits for an election, and repeats a request after a failure if that
// is safe. It offers:
//   - [Client.Services]: deploy projects, and follow their services and jobs
//   - [View] and [Client.Watch]: read tasks, agents and all else that the web page shows
//   - [Client.Call]: Mesos's operator API
//   - [Client.Agent]: an agent's API, directly or through the leader: processes in a task, its files, volumes
//   - [Client.Uploads]: images and bundles
//   - [Client.Master]: one master, whether it leads or not
//   - [Client.Do], [Client.Read] and [Client.Open]: any other path
//
// To write a framework or an executor, use the packages scheduler and executor below this one.
//
// # Errors
//
// A refused request returns an [*Error], which wraps a class of package errs: test it with
// errors.Is(err, errs.NotFound). If no leader answers in time, the error is a [*NoLeaderError]. [IsTransient] reports
// whether a later attempt may succeed.
package client
