// Package claims finds what a request would do to data: it compares the table of claims before and after the request. See
// state.Claims for that table, and docs/design/085-data.md for the reasons.
//
//	the difference                                         the question       keeping the data means
//	a mount point with data gets a name without any        starts empty       the volume gets that name
//	a file mounts a volume by a former name                former name        the volume gets that name back
//	a name without data has snapshots                      starts empty       a restore
//	a mount point gets other data, or goes away            leaves data
//	a volume gets another mount point, or a mount below    leaves data
//	the agent of a volume fails a new constraint           needs a move       a move
//	a volume gets a writer that no file names with it      second writer
//	restored data is from before a migration               lacks migration
//
// The package changes nothing on a guess. It only offers to keep data, and the offer names the volume.
//
//mezzo:pure package
package claims
