package views

import "time"

// FrameworkState summarizes a framework.
type FrameworkState string

// The states of frameworks.
const (
	FrameworkConnected    FrameworkState = "connected"
	FrameworkDisconnected FrameworkState = "disconnected"
	FrameworkReconnecting FrameworkState = "reconnecting" // it has not subscribed to the new leader
	FrameworkCompleted    FrameworkState = "completed"
)

// Framework is an item of GET /views/frameworks.
type Framework struct {
	ID        string         `json:"id"`
	Name      string         `json:"name"`
	State     FrameworkState `json:"state"`
	Principal string         `json:"principal,omitempty"`
	User      string         `json:"user,omitempty"`
	Roles     []string       `json:"roles"` // at most 100
	Started   time.Time      `json:"started,omitzero"`
	Ended     time.Time      `json:"ended,omitzero"`

	Tasks     int     `json:"tasks"`   // the live ones
	Waiting   int     `json:"waiting"` // tasks that it has announced
	Failed    int     `json:"failed"`  // of the ended tasks that the master remembers
	Offers    int     `json:"offers"`  // that it has not answered
	Allocated Amounts `json:"allocated"`
	Borrowed  Amounts `json:"borrowed,omitzero"` // the sizes of its borrowers, which Allocated excludes
	Used      Usage   `json:"used"`

	Offered     Amounts   `json:"offered"`               // the resources of its offers
	OldestOffer time.Time `json:"oldest_offer,omitzero"` // when it got the first of them
}

// FrameworkDetail is the answer to GET /views/framework.
type FrameworkDetail struct {
	Framework
	Host            string       `json:"host,omitempty"`
	WebURL          string       `json:"web_url,omitempty"` // its own page; always http or https
	FailoverSeconds float64      `json:"failover_seconds"`
	Capabilities    []string     `json:"capabilities"`
	Labels          []Label      `json:"labels"`
	Events          []Event      `json:"events"` // the newest first
	May             []Permission `json:"may"`    // of MayTeardown
	// Team is set if it is the built-in scheduler's framework, which runs all services and jobs of that team.
	Team string `json:"team,omitempty"`
}

// Explanation is the answer to GET /views/explain: why a framework gets no offers, as mezzo frameworks explain shows it.
type Explanation struct {
	Summary   string     `json:"summary"`            // a sentence about its offers
	Waiting   string     `json:"waiting,omitempty"`  // what its first waiting task, or its first request, waits for
	Obstacle  string     `json:"obstacle,omitempty"` // the allocator's reason for offering it nothing, unless that is trivial
	Standings []Standing `json:"standings"`          // one for each of its roles
	Holders   []Holder   `json:"holders"`            // the frameworks that use the agents that have nothing left
	Advice    []Label    `json:"advice"`             // what to do, by cause, such as "quota limit"
}

// Standing is the situation of a framework in one role.
type Standing struct {
	Role     string    `json:"role"`
	Summary  string    `json:"summary"`  // a sentence about the role's share, and the roles that are served first
	Reasons  []Reason  `json:"reasons"`  // the most frequent first
	Requests []Request `json:"requests"` // those that no offer has satisfied yet
}

// Request is what a framework has asked for with the call REQUEST.
type Request struct {
	Amounts Amounts `json:"amounts"`
	Agent   *Ref    `json:"agent,omitempty"` // not set if any agent will do
}

// Reason is why some agents are not offered.
type Reason struct {
	Why     string    `json:"why"` // such as "quota limit"
	Detail  string    `json:"detail"`
	Advice  string    `json:"advice,omitempty"` // what to do, unless an earlier reason says so; commands are in backticks
	Agents  int       `json:"agents"`
	Example *Ref      `json:"example,omitempty"` // one of these agents
	Until   time.Time `json:"until,omitzero"`    // when the first refusal ends, if the framework has refused the agents
}

// Holder is a framework with tasks or offers on agents that have nothing left.
type Holder struct {
	Framework string `json:"framework,omitempty"` // the ID; empty if the caller may not see it
	Name      string `json:"name"`
	Agents    int    `json:"agents"`
	Offers    int    `json:"offers"`
	Tasks     int    `json:"tasks"`

	OldestOffer time.Time `json:"oldest_offer,omitzero"` // when it got the first of these offers
}
