"""The cluster `gateway`: two teams behind Traefik and the Gateway API (docs/internals/recordings.md)."""
