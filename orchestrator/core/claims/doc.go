// Package claims protects users from losing or corrupting data by accident. Before mezzo applies a project
// file, a rollback, a scale command or a one-off job, this package works out whether a service would get
// different data than it has now. If so, the request needs the user's consent.
//
// # Terms
//
// A claim says that one mount of one replica gets the volume with a certain name. The claims of all services
// form a table (see state.Claims), so the code calls a single claim a row. A removed service keeps its claims
// for as long as its project has data. docs/design/volumes.md#consent gives the reasons for this design.
//
// A volume's own name is its first name, which records, agents and snapshots use forever. A rename adds an
// alias and makes that alias the current name, which users see. All other names of the volume are former names.
//
// A question (api.DataQuestion) describes one risk, and lists the possible answers. The user answers with a
// flag, such as --keep-data, --leave-data or --share-data. A request with an unanswered question is refused,
// and changes nothing.
//
// # The questions
//
// Planner.Compare compares the table before and after a request, and applies one rule: if a writable mount of a
// service has data, and the service will no longer get that data there, it asks, and names that service. mounts.go
// contains the rule, and question.go the wording. A service that is only removed keeps its claims, and raises no
// question. But it may live on under another name, so a request that adds a service, or gives one a new volume, compares
// that service with every service that the project no longer contains; see successors.go.
//
// Compare also asks about these cases:
//
//	the case                                                the question      --keep-data means
//	a file mounts a volume by a former name                 former name       rename the volume back
//	an empty volume has snapshots                           starts empty      restore or undelete it
//	an agent that is away has a copy of an empty volume     starts empty      (not offered)
//	the agent of a volume fails a new constraint            needs a move      move the volume
//	a volume gets a writer from outside the same file       second writer     (not offered)
//	restored data is older than a migration                 lacks migration   (not offered)
//
// No guess decides whether to ask. A guess can only add the offer to keep data, and the offer names the volume.
//
// # Example: renaming a volume
//
// The service db of the project shop mounts the volume shop_data at /var/lib/db. The user renames the volume to
// shop_pg in the file, and runs `mezzo up`:
//
//	before   db  /var/lib/db  shop_data   contains the database
//	after    db  /var/lib/db  shop_pg     does not exist
//
// The new row takes over the mount point of the old row, so the code calls it the old row's heir. The heir has
// no data, and Compare asks: "db would start EMPTY in /var/lib/db; its data stays in volume shop_data on n1".
// With --keep-data, shop_pg becomes an alias and the current name of the existing volume; nothing is copied.
// With --leave-data, db gets a new, empty volume, and shop_data stays on n1. If the file also renamed other
// things, so that several volumes could be meant, Compare would not offer --keep-data.
//
// # How a rollback decides about data
//
// A rollback returns to earlier specs. It does not rewind the contents of a volume that has data. Compare
// checks the earlier specs much as it checks a new file, except that they may use former names. In the example:
//
//   - After --keep-data, both names refer to one volume. A rollback mounts the same data, and asks nothing.
//   - After --leave-data, a rollback would swap the data that db has written to shop_pg for the old data in
//     shop_data. It asks, and `mezzo rollback` needs --leave-data.
//   - If the user has also removed shop_data, db would start empty, so the rollback asks. With --keep-data, db
//     keeps its present data: shop_pg is renamed to shop_data.
//
// If the earlier version mounts a removed volume, and no present volume is a candidate for its place, the
// rollback asks too. --keep-data then undeletes the volume or restores its latest snapshot, if either is
// possible.
//
// An automatic rollback, after a failed update or release, has nobody to answer questions. It therefore does
// not happen if a question arises, and a person must decide. For a failed release, admission.Planner.GoBack
// runs Compare. For the failed update of one service, release.Keeper.WhyNoReturn calls Planner.OtherData,
// unless no replica has started with a later version.
//
// This package only decides which data a service gets. Whether the earlier version can still read that data is
// a matter for package release, which also prevents an automatic rollback once a migration has started, or a
// new image has started on existing data. Neither change prevents `mezzo rollback`; the rollback of a whole
// project warns of them.
//
//mezzo:pure package
package claims
