package checker

import "strconv"

// checkResults checks that each collected folder contains exactly what a program has left when it succeeded, and that the command
// succeeds only with a folder for each element.
func checkResults(history []Event, report reportFunc) {
	type element struct{ array, index string }
	type results struct {
		element
		digest string
	}
	produced, fetched := map[results]bool{}, map[element]bool{}
	for i, e := range history {
		switch own := (element{e.Name, e.Replica}); e.Kind {
		case Produced:
			produced[results{own, e.Data}] = true
		case Fetched:
			fetched[own] = true
			if !produced[results{own, e.Data}] {
				report(i, "the folder %s of %s has %s, which no successful attempt has left", e.Replica, e.Name, e.Data)
			}
		case Collected:
			for index := range e.Count {
				own.index = strconv.Itoa(index)
				if e.Code == 0 && !fetched[own] {
					report(i, "`mezzo cp` has exited with 0, but the folder %d of %s is missing", index, e.Name)
				}
				delete(fetched, own)
			}
		default:
		}
	}
}
