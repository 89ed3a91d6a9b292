package state

import (
	"testing"

	"github.com/go-zookeeper/zk"
)

// lossyConn is a fake ZooKeeper connection with one znode. Delete removes the znode but returns an
// error, as if the answer had been lost.
type lossyConn struct {
	zkConn        // nil: the test calls only Get and Delete
	data   []byte // nil after Delete
}

func (c *lossyConn) Get(string) ([]byte, *zk.Stat, error) {
	if c.data == nil {
		return nil, nil, zk.ErrNoNode
	}
	return c.data, &zk.Stat{}, nil
}

func (c *lossyConn) Delete(string, int32) error {
	c.data = nil
	return zk.ErrConnectionClosed
}

// TestExpungeWithLostAnswer checks that Expunge recognizes its own deletion when it retries.
// Expunge deletes a variable and reports whether this call was the one that deleted it.
func TestExpungeWithLostAnswer(t *testing.T) {
	e := newEntry(&Variable{Name: "n", Value: []byte("v")})
	z := &zooKeeper{conn: &lossyConn{data: e.marshal()}}
	// The first Expunge deletes the znode, retries, finds it missing and must report true. The
	// second finds it missing from the start and must report false.
	for _, want := range []bool{true, false} {
		if got, err := z.Expunge(testContext(t), e.variable()); got != want || err != nil {
			t.Errorf("Expunge = %t, %v, want %t", got, err, want)
		}
	}
}
