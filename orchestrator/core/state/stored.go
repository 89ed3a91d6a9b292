package state

import (
	"encoding/json"
)

// The records of tasks and volumes store their named states as boolean flags. This file converts between the two forms. Flags
// that match no state are read as the nearest state, so that the team's records still load.

// plainTask and plainVolume lack the JSON methods, which would otherwise call themselves.
type (
	plainTask   TaskRecord
	plainVolume VolumeRecord
)

// storedTask is the JSON form of a TaskRecord.
type storedTask struct {
	plainTask
	Unhealthy bool `json:"unhealthy,omitempty"`
	Passed    bool `json:"passed,omitempty"`
	Proven    bool `json:"proven,omitempty"`
	Spared    bool `json:"spared,omitempty"`
	Condemned bool `json:"condemned,omitempty"`
}

func (t *TaskRecord) stored() storedTask {
	return storedTask{
		plainTask: plainTask(*t),
		Unhealthy: t.IsUnhealthy(), Spared: t.IsSpared(), Condemned: t.Health == Condemned,
		Passed: t.HasBeenReady(), Proven: t.IsProven(),
	}
}

func (s *storedTask) record() TaskRecord {
	t := TaskRecord(s.plainTask)
	switch {
	case s.Condemned:
		t.Health = Condemned
	case s.Spared:
		t.Health = Spared
	case s.Unhealthy:
		t.Health = Unhealthy
	}
	switch {
	case s.Proven:
		t.Readiness = Proven
	case s.Passed:
		t.Readiness = OnceReady
	}
	return t
}

// MarshalJSON implements json.Marshaler. A stored struct that embeds a TaskRecord inherits this method, so it needs
// its own JSON methods to store further fields, as Attempt does.
func (t TaskRecord) MarshalJSON() ([]byte, error) { return json.Marshal(new(t.stored())) }

// UnmarshalJSON implements json.Unmarshaler.
func (t *TaskRecord) UnmarshalJSON(data []byte) error {
	var s storedTask
	err := json.Unmarshal(data, &s)
	*t = s.record()
	return err
}

// storedAttempt is the JSON form of an Attempt.
type storedAttempt struct {
	Slot int `json:"slot"`
	storedTask
}

// MarshalJSON implements json.Marshaler.
func (a Attempt) MarshalJSON() ([]byte, error) {
	return json.Marshal(&storedAttempt{a.Slot, a.stored()})
}

// UnmarshalJSON implements json.Unmarshaler.
func (a *Attempt) UnmarshalJSON(data []byte) error {
	var s storedAttempt
	err := json.Unmarshal(data, &s)
	*a = Attempt{s.Slot, s.record()}
	return err
}

// MarshalJSON implements json.Marshaler.
func (r VolumeRecord) MarshalJSON() ([]byte, error) {
	return json.Marshal(&struct {
		plainVolume
		Foreign bool `json:"foreign,omitempty"`
		Owned   bool `json:"owned,omitempty"`
	}{plainVolume(r), r.Ownership == Foreign, r.Ownership == Owned})
}

// UnmarshalJSON implements json.Unmarshaler.
func (r *VolumeRecord) UnmarshalJSON(data []byte) error {
	s := struct {
		*plainVolume
		Foreign bool `json:"foreign"`
		Owned   bool `json:"owned"`
	}{plainVolume: (*plainVolume)(r)}
	err := json.Unmarshal(data, &s)
	switch {
	case s.Foreign:
		r.Ownership = Foreign
	case s.Owned:
		r.Ownership = Owned
	default:
		r.Ownership = Unowned
	}
	return err
}
