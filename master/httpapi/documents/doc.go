// Package documents encodes the responses that describe the whole cluster, such as /state, GET_STATE
// and the first event of SUBSCRIBE.
//
// # The problem
//
// With 10,000 agents and 100,000 tasks, /state is 60 MB. Encoding it takes seconds, and a
// hundred dashboards ask for it every second. But between two of their requests only some
// tasks have changed.
//
// # The idea
//
// A Cache stores the encoded form ("text") of each task, executor and agent. A document (a response
// body) is a list of byte slices: mostly cached texts, with short pieces in between. Building a new
// document therefore copies no cached text, and encodes only what has changed since the last one:
//
//	{"frameworks":[{"id":"f1","tasks":[   encoded each time: few and small
//	{"id":"t1","state":"TASK_RUNNING",…}  cached since t1 started running
//	,{"id":"t2","state":"TASK_FAILED",…}  encoded now, since t2 has just failed
//	]}]}                                  …
//
// This call writes the document above. view provides the snapshot of the cluster, legacy is the
// Format to encode it in, and "/frameworks" is the name under which the result is cached:
//
//	cache.Document(view, legacy, "/frameworks", func(w *documents.Writer, s *core.Snapshot) {
//		w.Objects("frameworks", len(s.Frameworks), func(i int) {
//			w.Fields(struct {
//				ID string `json:"id"`
//			}{string(s.Frameworks[i].ID)})
//			w.Tasks("tasks", s.Frameworks[i].Tasks)
//		})
//	})
//
// The same calls can write JSON or protobuf. Protobuf encodes each element of a list as a field
// number, a length and the element's own encoding, so cached texts can be spliced in there too.
//
// All clients that ask for a document before the state changes get the same one. It is written
// once and compressed once.
//
// # Documents for one caller
//
// Some callers may see only part of the cluster, such as the tasks of one role. For each of
// their calls, the master makes a View with a Snapshot of only that part. The document is then
// written for this call alone, but it uses the same texts of tasks, executors and agents as
// all others.
package documents
