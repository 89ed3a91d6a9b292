package queue

import (
	"encoding/json"
)

// This file converts the records of earlier releases while they are loaded.

// UnmarshalJSON also converts the entries of release 0.3.0. A job that was preemptible only through its retries becomes ordinary.
func (e *Entry) UnmarshalJSON(data []byte) error {
	type plain Entry
	stored := struct {
		*plain
		FollowsRetries bool `json:"follows_retries"`
	}{plain: (*plain)(e)}
	err := json.Unmarshal(data, &stored)
	e.Preemptible = e.Preemptible && !stored.FollowsRetries
	return err
}
