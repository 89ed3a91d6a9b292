package services

import (
	"errors"
	"fmt"
	"testing"

	"mezzo/api/errs"
	api "mezzo/api/services"
)

func TestCompareVersions(t *testing.T) {
	compare := func(against string) (string, error) {
		versions := []api.Version{{Number: 7}, {Number: 5}, {Number: 4}}
		for i, image := range []string{"c", "b", "a"} {
			versions[i].Spec.Task.Image.Name = image
		}
		err := compareVersions(versions, against)
		return fmt.Sprint(versions[0].Differences, versions[1].Differences, versions[2].Differences), err
	}
	for against, want := range map[string]string{
		"":  "[{image b c}] [{image a b}] []",
		"7": "[] [{image c b}] [{image c a}]",
	} {
		if got, err := compare(against); got != want || err != nil {
			t.Errorf("against %q: got %s, %v; want %s", against, got, err, want)
		}
	}
	if _, err := compare("6"); !errors.Is(err, errs.NotFound) {
		t.Errorf("against a version that is not kept: got %v, want NotFound", err)
	}
}
