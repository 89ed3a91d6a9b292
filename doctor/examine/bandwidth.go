package examine

import (
	"mezzo/doctor"
	"mezzo/network/shaper"
)

// addCards adds whether the tasks of a running agent share each network card.
func addCards(m *doctor.Machine, s Settings) {
	setting, _ := shaper.ParseSetting(s.Bandwidth) // `mezzo local` lacks the flag, and the error's result is "off"
	all, err := shaper.Inspect(setting, s.WorkDir)
	if err != nil {
		m.Unchecked = append(m.Unchecked, "the queues of the network interfaces: "+err.Error())
	}
	for _, c := range all {
		card := doctor.Card{Name: c.Card, Why: c.Why, Failed: c.Failed}
		if c.Rate > 0 {
			card.Rate = c.Rate.String()
		}
		m.Containers.Cards = append(m.Containers.Cards, card)
	}
}
