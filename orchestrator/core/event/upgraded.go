package event

// Upgraded reports that all masters and agents run this release. If they do already, a new Core gets it before its first request.
type Upgraded struct{}

func (Upgraded) isEvent() {}
