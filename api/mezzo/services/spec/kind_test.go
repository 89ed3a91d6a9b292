package spec

import "testing"

// A command may be a migration or an import, so two copies of it must not run side by side.
func TestCommandsStopFirst(t *testing.T) {
	for condition, want := range map[Condition]Order{OnInterruption: StopFirst, Never: StopFirst, Always: StartFirst} {
		s := Service{Restart: Restart{Condition: condition}}
		if s.setDefaults("shop"); s.Update.Order != want {
			t.Errorf("%s: got %s, want %s", condition, s.Update.Order, want)
		}
	}
}
