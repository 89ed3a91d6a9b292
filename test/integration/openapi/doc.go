// Package openapi checks the answers of a real cluster against the OpenAPI description that its master serves.
package openapi
