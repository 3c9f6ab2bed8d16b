name: Languages
description: Installs the versions of Python, Go and Node.js that the tests need
runs:
  using: composite
  steps:
    - uses: actions/setup-python@v6
      with:
        python-version-file: .python-version
    - uses: actions/setup-go@v6
      with:
        go-version-file: packaging/go/go.mod
        cache: false
    - uses: actions/setup-node@v6
      with:
        node-version-file: .node-version
