package main

import (
	"fmt"
	"testing"
)

// TestImageGCConfig checks --image_gc_config. want has the headroom, the interval and the excluded images.
func TestImageGCConfig(t *testing.T) {
	for text, want := range map[string]string{
		`{"image_disk_headroom":0.1,"image_disk_watch_interval":{"nanoseconds":3600000000000},"excluded_images":[]}`: "0.1 1h0m0s []",

		`{"excluded_images":[{"type":"DOCKER","docker":{"name":"redis"}}]}`: "0.15 0s [docker.io/library/redis:latest]",
		`{"image_disk_headroom":0}`:                                         "0 0s []",
		`{"image_disk_headroom":15}`:                                        "invalid",
		`{"exclude_images":[]}`:                                             "invalid",
		`{"image_disk_watch_interval":{}}`:                                  "invalid",
	} {
		var c nodeConfig
		got := "invalid"
		if err := c.setImageGC(text); err == nil {
			got = fmt.Sprint(c.images.Headroom, c.imageInterval, c.images.Excluded)
		}
		if got != want {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
}
