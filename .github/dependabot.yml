version: 2

multi-ecosystem-groups:
  tools:
    schedule:
      interval: monthly

updates:
  - package-ecosystem: cargo
    directory: /
    schedule:
      interval: monthly
    open-pull-requests-limit: 3
    groups:
      crates:
        patterns: ["*"]
        # openraft is an alpha that decides about the coordinator's log, so it gets a pull request of its own.
        exclude-patterns: ["openraft*"]

  - package-ecosystem: npm
    directories: [/tests/browser, /tests/node, /tests/oidc]
    multi-ecosystem-group: tools
    patterns: ["*"]

  - package-ecosystem: pip
    directories: [/shared/cluster/clouds/tests/python, /tests/python, /tests/real_cluster]
    multi-ecosystem-group: tools
    patterns: ["*"]

  - package-ecosystem: github-actions
    directory: /
    multi-ecosystem-group: tools
    patterns: ["*"]

  # Apart from the tools, because the workflows must get the same version of Rust by hand.
  - package-ecosystem: docker
    directory: /deploy
    schedule:
      interval: monthly
