"""The test `three-teams`: one fault gives each harmed team one page, which says why (README.md)."""
