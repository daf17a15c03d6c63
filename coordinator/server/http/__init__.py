"""HTTP/1.1 connections, and the static pages of dashboard and manual."""
