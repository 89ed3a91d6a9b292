// Package access decides what a caller may do.
//
// A cluster is shared by people and programs that do not trust each other, so every call must be
// authorized. The rules use Mesos's ACL format, and each Decision records its reason so that an
// operator can find out why a call was denied.
//
// A server translates each request into a list of Needs, each of which is an action on an object
// (see MasterCall, AgentCall and Launch). A Policy then decides each Need separately. Calls that are
// unknown to this package are rejected.
//
//	UPDATE_QUOTA for role eng, sent by alice
//	  → need: update_quotas on eng
//	  → the first rule of update_quotas that matches alice and eng decides
//	  → if none matches, alice's access level decides
//	  → if she has no level, the policy's permissive flag decides
//
// The package does no I/O. Package guard reads the files, authenticates requests and writes the
// audit log.
//
//mezzo:pure package
package access
