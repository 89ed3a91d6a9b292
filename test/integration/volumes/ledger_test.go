package volumes

import (
	"context"
	"fmt"
	"io"
	"net"
	"strings"
)

// ledgerFile is a project with the cheapest server there is: it appends each line that it gets to a file, and syncs it.
// Its arguments are the image, and the value of the volume's key, such as "{}".
const ledgerFile = `
services:
  db:
    image: %s
    command:
    - sh
    - -c
    - |
      echo 'read row; if [ "$$row" = all ]; then cat /data/rows; else echo $$row >>/data/rows; sync /data/rows /data; fi; echo done' >/serve
      exec nc -ll -p 7000 -e sh -e /serve
    init: true
    ports: ["7000:7000"]
    volumes: ["data:/data"]
volumes:
  data: %s
`

var ledger = server{
	process: "^nc -ll -p 7000",
	insert: func(ctx context.Context, ip, row string) error {
		_, err := askLedger(ctx, ip, row)
		return err
	},
	rows: func(ctx context.Context, ip string) ([]string, error) { return askLedger(ctx, ip, "all") },
}

// startLedger deploys ledgerFile as the project shop, whose volume is shop_data.
func (s *site) startLedger(volume string) *client {
	s.t.Helper()
	s.up("shop", fmt.Sprintf(ledgerFile, s.Busybox(), volume))
	return s.startClient(ledger)
}

func askLedger(ctx context.Context, ip, line string) ([]string, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", ip+":7000")
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	if _, err := fmt.Fprintln(conn, line); err != nil {
		return nil, err
	}
	answer, err := io.ReadAll(conn)
	rows, complete := strings.CutSuffix(string(answer), "done\n")
	if !complete {
		return nil, fmt.Errorf("the answer is incomplete: %q: %w", answer, err)
	}
	return strings.Fields(rows), nil
}
