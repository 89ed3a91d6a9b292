// Package guard checks HTTP requests before a master or an agent handles them. It identifies
// the caller, refuses what the caller may not do, and writes the audit log. Each refusal is a
// sentence that explains what to do instead.
//
// A request passes, in this order:
//
//  1. the checks against cross-site requests from browsers,
//  2. authentication, if it carries a login or its path requires one (Serve, LoggedIn),
//  3. authorization of its path, and later of the call in its body (Allow).
package guard
