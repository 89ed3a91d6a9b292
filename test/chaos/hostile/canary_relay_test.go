package hostile

import (
	"net/http"
	"net/url"

	"github.com/coder/websocket"

	"mezzo/api/mezzo/web"
)

// useRelay asks for the victim's task at the agent, directly and through the master.
func (p *prober) useRelay(victim known) {
	task := "?" + url.Values{"framework": {victim["framework_id"]}, "task": {victim["task_id"]}}.Encode()
	file := "?" + url.Values{"path": {victim["path"]}, "offset": {"0"}}.Encode()
	for addr, prefix := range map[string]string{p.cluster.Agents[0]: "", p.cluster.Master: web.RelayPath + "/" + victim["agent_id"]} {
		for path, query := range map[string]string{
			web.LogPath: task, web.FilesPath: task, web.FilePath: task + "&path=stdout", web.ArchivePath: task + "&path=stdout",
			web.ResultsPath: task + "&path=stdout", web.ContainerFilesPath: task, web.ContainerFilePath: task + "&path=/proc/self/environ",
			"/state": "", "/files/browse": file, "/files/read": file, "/files/download": file,
		} {
			p.send("relayed "+path, http.MethodGet, addr, prefix+path+query, http.Header{}, nil)
		}
		p.readSocket(addr, prefix+web.LogPath+task)
		p.readSocket(addr, prefix+web.StreamPath+task)
		p.readSocket(addr, prefix+web.TerminalPath+task+"&command=env")
	}
}

// readSocket records the messages of a WebSocket until the server closes it.
func (p *prober) readSocket(addr, target string) {
	header := http.Header{"Via": {"1.1 test"}}
	if token := p.tokens[addr]; token != "" {
		header.Set("Authorization", "Bearer "+token)
	}
	conn, _, err := websocket.Dial(p.t.Context(), "ws://"+addr+target, &websocket.DialOptions{HTTPHeader: header})
	for err == nil {
		var message []byte
		_, message, err = conn.Read(p.t.Context())
		p.record("a WebSocket", []byte(target), message)
	}
}
