package httpapi

import (
	"net/http"

	"mezzo/agent/core/task"
)

// operationModel is the JSON form of a container launch or removal that is in progress.
type operationModel struct {
	Operation string         `json:"operation"`
	Args      map[string]any `json:"args"`
}

// pending answers /containerizer/debug: the containers that are being launched or destroyed.
func (s *Server) pending(snap *Snapshot, _ *http.Request) (any, error) {
	list := []operationModel{}
	for _, t := range snap.tasks() {
		if !t.Exists { // Exists is already true while the container is being launched
			continue
		}
		args := map[string]any{"containerId": t.Container, "taskId": t.Info.GetTaskId().GetValue()}
		switch t.State {
		case task.Starting:
			list = append(list, operationModel{"launch", args})
		case task.Aborting, task.Killing, task.Done: // a task can be Done before its container is removed
			list = append(list, operationModel{"destroy", args})
		default: // it is neither being launched nor destroyed
		}
	}
	return map[string]any{"pending": list}, nil
}
