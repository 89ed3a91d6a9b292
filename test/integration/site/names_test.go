package site

import (
	"regexp"
)

// checkNames looks names up from real tasks. The client is in a CNI network too.
func (s *site) checkNames() {
	s.Expect("a service", s.ann("run", "-d", "--gpus=0", "--service=db", s.image, "sleep", "1000"), `^exit 0$`)
	const find = `find() { nslookup -type=a $1 | sed -n '/^Name/,$s/^Address: //p'; }; `
	out := s.ann("run", "-q", "--gpus=0", "--network=mezzo", "--network=lab", s.image, "sh", "-c", find+`
		until [ -n "$(find tasks.db)" ]; do sleep 0.2; done
		for name in db.mezzo.internal leader.mesos; do echo $name=$(find $name); done
		nslookup $(find tasks.db); ip -o -4 addr`)
	s.Expect("its tenant", out, `^db.mezzo.internal=[0-9.]+$`, `^leader.mesos=`+regexp.QuoteMeta(s.Masters[0].IP)+`$`,
		`name = \S+\.task\.mezzo\.internal`, `eth1 +inet 172\.30\.1\.`)
	s.Expect("another tenant", s.Mezzo("run", "-q", "--gpus=0", "--network=mezzo", s.image, "sh", "-c", "nslookup db.mezzo.internal; true"),
		`NXDOMAIN`)
}
