// Package spell finds "did you mean" suggestions for misspelled words.
package spell

// Closest returns the known word that is most similar to the typed word, or "" if none is similar.
// It allows one mistake for every three bytes typed, rounded up, and four at most: long words that
// differ more are not typos. Among equally similar words it returns the first.
func Closest(typed string, known []string) string {
	return closest(typed, known, min(4, (len(typed)+2)/3))
}

// OneTypo is like Closest, but allows only one typo: an extra, missing or wrong letter, or two adjacent
// letters swapped. It suits short words that resemble each other, such as command names.
func OneTypo(typed string, known []string) string { return closest(typed, known, 1) }

func closest(typed string, known []string, maxDistance int) string {
	best := ""
	letters := []rune(typed)
	for _, word := range known {
		if len(letters) > len(word)+maxDistance { // a caller's long word must not cost much
			continue
		}
		if d := distance(letters, []rune(word)); d <= maxDistance {
			best, maxDistance = word, d-1 // a later word must be strictly closer
		}
	}
	return best
}

// distance returns the number of mistakes that turn a into b: letters inserted,
// dropped, changed or swapped with their neighbour (the optimal string alignment
// distance).
func distance(a, b []rune) int {
	// row[j] is the distance between a[:i+1] and b[:j]. prev and prev2 are the two rows before it.
	prev2, prev := []int(nil), make([]int, len(b)+1)
	for j := range prev {
		prev[j] = j
	}
	for i := range a {
		row := make([]int, len(b)+1)
		row[0] = i + 1
		for j := range b {
			substitution := prev[j]
			if a[i] != b[j] {
				substitution++
			}
			row[j+1] = min(substitution, prev[j+1]+1, row[j]+1)     // substitute, delete or insert
			if i > 0 && j > 0 && a[i] == b[j-1] && a[i-1] == b[j] { // two adjacent letters are swapped
				row[j+1] = min(row[j+1], prev2[j-1]+1)
			}
		}
		prev2, prev = prev, row
	}
	return prev[len(b)]
}
