// Package history builds the records that an agent keeps of ended tasks, decides which records to
// drop when there are too many, and selects the ones that match a query. These decisions are
// pure; an Archive stores the records.
//
// # Which records are dropped
//
// Records are limited by total size and by age. When the size limit is exceeded, the account that uses
// the most space loses its oldest record. An account is a principal, or the role of a framework without one.
// An account that runs a million short tasks a day therefore can't push out the one record that explains
// another's crash. In addition, a framework that exceeds Limits.FrameworkBytes loses its own oldest records.
package history
