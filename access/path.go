package access

// Area is a part of a server's API. As in Mesos, each area can be set to require a login, with flags such as
// --authenticate_http_readonly.
type Area uint8

// Areas.
const (
	Public     Area = iota // nobody has to log in: it shows only that the server lives
	Read                   // endpoints and calls that change nothing
	Write                  // those that change something
	Schedulers             // the API of frameworks
	Executors              // the API of executors
)

// Path is an endpoint of a server's HTTP API.
type Path struct {
	Area Area
	// Need is what every request to the path needs. It is the zero Need if that depends on
	// the request or the answer: then the handler checks it.
	Need Need
}

// endpoint returns a read-only Path that the get_endpoints rules protect.
func endpoint(path string) Path { return Path{Read, Need{GetEndpoints, Object{Value: path}}} }

func reading(a Action) Path { return Path{Read, Need{Action: a}} }

// MasterPaths has every path of the master's HTTP API.
var MasterPaths = map[string]Path{
	"/health":      {Area: Public},
	"/version":     {Area: Public},
	"/redirect":    {Area: Public},
	"/help":        {Area: Public},
	"/login":       {Area: Public}, // asks for a login
	"/login/oidc":  {Area: Public}, // asks for an ID token
	"/login/agent": {Area: Public}, // asks for a login
	"/join":        {Area: Public}, // asks for a join token
	"/renew":       {Area: Public}, // asks for a certificate
	"/trust":       {Area: Public}, // asks for a certificate

	"/api/v1":           {Area: Read}, // Write for calls that change something
	"/api/v1/scheduler": {Area: Schedulers},

	// Their answers have what the caller may see.
	"":               {Area: Read}, // the page for browsers
	"/state":         {Area: Read},
	"/state-summary": {Area: Read},
	"/slaves":        {Area: Read},
	"/frameworks":    {Area: Read},
	"/tasks":         {Area: Read},
	"/roles":         {Area: Read},
	"/usage":         {Area: Read},
	"/quota":         {Area: Read},
	"/weights":       {Area: Read},

	"/flags":            reading(ViewFlags),
	"/metrics/snapshot": endpoint("/metrics/snapshot"),
	"/metrics":          endpoint("/metrics"),
	"/system/stats":     endpoint("/system/stats"),
	"/logging/toggle":   endpoint("/logging/toggle"), // and SetLogLevel to change it
	"/files/debug":      endpoint("/files/debug"),
	"/files/browse":     reading(AccessMesosLogs),
	"/files/read":       reading(AccessMesosLogs),
	"/files/download":   reading(AccessMesosLogs),

	"/maintenance/schedule": reading(GetMaintenanceSchedules),
	"/maintenance/status":   reading(GetMaintenanceStatuses),

	// What they change is checked as the call of the same meaning.
	"/machine/down":    {Area: Write},
	"/machine/up":      {Area: Write},
	"/teardown":        {Area: Write},
	"/reserve":         {Area: Write},
	"/unreserve":       {Area: Write},
	"/create-volumes":  {Area: Write},
	"/destroy-volumes": {Area: Write},
}

// AgentPaths has every path of the agent's HTTP API.
var AgentPaths = map[string]Path{
	"/health":  {Area: Public},
	"/version": {Area: Public},
	"/help":    {Area: Public},

	"/api/v1":          {Area: Read}, // Write for calls that change something
	"/api/v1/executor": {Area: Executors},

	"":                     {Area: Read},
	"/state":               {Area: Read},
	"/containers":          endpoint("/containers"), // and its answer has what the caller may see
	"/monitor/statistics":  endpoint("/monitor/statistics"),
	"/containerizer/debug": endpoint("/containerizer/debug"),

	// The handler checks the sandbox that the path leads to.
	"/files/browse":   {Area: Read},
	"/files/read":     {Area: Read},
	"/files/download": {Area: Read},
	"/files/debug":    endpoint("/files/debug"),

	"/flags":            reading(ViewFlags),
	"/metrics/snapshot": endpoint("/metrics/snapshot"),
	"/metrics":          endpoint("/metrics"),
	"/system/stats":     endpoint("/system/stats"),
	"/logging/toggle":   endpoint("/logging/toggle"), // as on masters
}
