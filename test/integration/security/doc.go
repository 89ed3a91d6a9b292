// Package security tests secrets, the joining and closing of clusters, single sign-on, and certificates of a site's authority.
package security
