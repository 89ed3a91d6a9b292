package snapshots

import (
	"testing"
	"time"
)

// TestCatalogOfTheFirstRelease loads snapshots without sequence numbers, while a further one is being taken.
func TestCatalogOfTheFirstRelease(t *testing.T) {
	records := map[string][]byte{
		Prefix + "book/x":        []byte(`{"repositories":[{"store":{"s3":"s3://b"}}]}`),
		Prefix + "snapshot/x/s1": []byte(`{"id":"s1","store":"s3://b","taken":"2026-12-01T00:00:00Z"}`),
		Prefix + "snapshot/x/s2": []byte(`{"id":"s2","store":"s3://b","taken":"2026-12-02T00:00:00Z"}`),
		Prefix + "step/t":        []byte(`{"step":{"take":{"volumes":[{"volume":"x"}]}},"started":"2026-12-03T00:00:00Z"}`),
	}
	c, err := New(newWorld(t).c.cluster, records, false /* paused */, time.Time{})
	if err != nil {
		t.Fatal(err)
	}
	newest, descents := c.catalogs["x"].entries[0], c.steps["t"].Step.Take.Descents
	if newest.ID != "s2" || len(descents) != 1 || descents[0].Sequence <= newest.Sequence {
		t.Errorf("the newest snapshot is %s with the number %d, and the next one gets %v", newest.ID, newest.Sequence, descents)
	}
}
