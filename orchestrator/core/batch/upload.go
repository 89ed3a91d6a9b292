package batch

import "mezzo/api/mezzo/services/spec"

// UploadOf returns api.OneOff.Upload for a job, an element or an array. It is nil if there is no directory, or the task is not kept.
func (q *Queue) UploadOf(id string) *spec.Upload {
	whole := q.wholeOf(id)
	job, _ := q.Get(whole)
	for o := range q.names[job.Name] { // All elements have the same directory.
		if o.Name == whole || o.OneOff.Entry.Array == whole {
			return uploadIn(o.Current.Spec)
		}
	}
	if s := q.Summaries.Get(whole); s != nil && s.Recipe != nil {
		return uploadIn(s.Recipe.Spec)
	}
	return nil
}

func uploadIn(s *spec.Service) *spec.Upload {
	if s.Task.Directory == "" {
		return nil
	}
	return new(s.Task.Upload)
}
