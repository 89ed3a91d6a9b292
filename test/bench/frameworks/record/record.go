// Package record has the results of `make frameworks`, and the plan with which it lets test/compat/programs run a scenario.
package record

import (
	"encoding/json"
	"os"
)

// Plan describes one run of a scenario.
type Plan struct {
	Jobs        []Job
	CPUs        int  // that the cluster has for each job
	Partitioned bool // those CPUs are reserved for the job
	MasterFlags []string
	Result      string // the absolute path at which to save the Result
}

// Job is one framework's work: a number of tasks that each need one CPU and mostly wait.
type Job struct {
	Name    string // lower-case substring of the framework's name, which finds it in /state; in a Plan, the name of its image
	Arrival int    // when it is submitted, in seconds since the start
	Tasks   int
	Seconds int // how long each task takes
	MaxCPUs int // how many CPUs it takes at most; 0: one for each task
}

// Result describes one run of a scenario. Times are seconds since its start.
type Result struct {
	Scenario, Setup string
	Done            map[string]float64 // when each job was done
	Samples         []Sample
	Visits          int     // requests to the service, which answered all of them
	CPUSeconds      float64 // the real CPU time of all daemons, frameworks and tasks; 0: not measured
}

// Sample is the CPUs that are allocated to each job's tasks and executors at one moment.
type Sample struct {
	At   float64
	CPUs map[string]float64
}

// Total returns when the last job was done.
func (r *Result) Total() (end float64) {
	for _, t := range r.Done {
		end = max(end, t)
	}
	return end
}

// FirstTask returns when the job first had CPUs.
func (r *Result) FirstTask(job string) float64 {
	for _, s := range r.Samples {
		if s.CPUs[job] > 0 {
			return s.At
		}
	}
	return r.Done[job]
}

// Save writes the result to a file.
func (r *Result) Save(path string) error {
	text, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return os.WriteFile(path, text, 0o644)
}

// Load reads a file that Save has written.
func Load(path string) (*Result, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	r := new(Result)
	return r, json.Unmarshal(text, r)
}
