"""Programs that others wrote, as Helm releases behind Traefik (docs/internals/recordings.md)."""
