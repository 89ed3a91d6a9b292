package state

import "encoding/json"

// convertTrials converts the services whose update release 0.4.0 has paused after it had succeeded. That release marks the version
// instead of the slots, although all of them have had their turn. Without a turn, a replica would restart with the old version.
func (st *Store) convertTrials(records map[string][]byte) {
	st.EachService(func(s *Service) {
		if s.Rollout.Phase != Paused {
			return
		}
		var old struct{ Trial struct{ Lost bool } }
		_ = json.Unmarshal(records[s.key("version", s.CurrentNumber)], &old) // Load has decoded this record already.
		if old.Trial.Lost {
			for _, sl := range s.Slots {
				sl.Turn = s.Rollout.ID
			}
		}
	})
}
