// Package services tests services and jobs with the built program, on the closed clusters of package netns.
package services
