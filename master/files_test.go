package master_test

import "testing"

// TestFiles checks that the files API serves the master's log and no other file. The log contains
// "what was logged" (15 bytes, written by startMaster).
func TestFiles(t *testing.T) {
	m := startMaster(t, nil)
	// Each row is: method, path, body, expected status, expected part of the response.
	checkRequests(t, m, []requestCase{
		{"GET", "/files/read?path=/master/log&offset=5&length=3", "", 200, `{"data":"was","offset":5}`},
		// Without an offset, the response has no data, and its offset is the size of the file.
		{"GET", "/master/files/read.json?path=/master/log", "", 200, `{"data":"","offset":15}`},
		{"GET", "/files/read?path=/master/log&offset=x", "", 400, "must be a non-negative integer"},
		{"GET", "/files/read", "", 400, "path"},
		{"GET", "/files/read?path=/etc/passwd&offset=0", "", 404, "/etc/passwd"},
		{"GET", "/files/read?path=/master/log/../../etc/passwd&offset=0", "", 404, "no file"},
		{"GET", "/files/browse?path=/master/log", "", 400, "not a directory"},
		{"GET", "/files/download?path=/master/log", "", 200, "what was logged"},
		{"GET", "/files/debug", "", 200, `"/master/log":"/`},
		{"POST", "/files/read?path=/master/log", "", 200, `"offset":15`},
		// d2hhdA== is "what" in base64.
		{"POST", "/api/v1", jsonCall("READ_FILE", `{"path":"/master/log","offset":0,"length":4}`), 200, `"data":"d2hhdA=="`},
		{"POST", "/api/v1", jsonCall("READ_FILE", `{"path":"/etc/passwd","offset":0}`), 404, "/etc/passwd"},
		{"POST", "/api/v1", `{"type":"READ_FILE"}`, 400, "read_file is missing"},
		{"POST", "/api/v1", jsonCall("LIST_FILES", `{"path":"/master/log"}`), 400, "not a directory"},
		{"POST", "/api/v1", `{"type":"LIST_FILES"}`, 400, "list_files is missing"},
	})
}
