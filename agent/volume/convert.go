package volume

import "path/filepath"

// convert brings the volumes of earlier releases into today's form: it gives a random ID to each copy that release 0.1.0 has made.
// A copy that can't get its ID now, as on a full disk, still serves the launches that name none.
func (s *Store) convert() {
	all, _ := ListNamed(s.cfg.WorkDir) // the first scan logs the error
	for _, v := range all {
		dir := filepath.Dir(v.Path)
		found, err := stateOf(dir)
		if err == nil && found.exists && found.ID == "" {
			found.ID = newID()
			err = write(filepath.Join(dir, labelFile), found.label)
		}
		if err != nil {
			s.cfg.Log.Error("can't read or write the ID of a volume's data; the agent's next start tries again", "path", dir, "err", err)
		}
	}
}
