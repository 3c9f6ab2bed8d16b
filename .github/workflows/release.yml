# Publishes the wheels, archives, packages, image and chart of a version when its tag, such as
# v0.2.0, is pushed.
name: Release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read

jobs:
  version:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v4
      - name: Compare the tag with the versions
        run: |
          for file in Cargo.toml packaging/python/pyproject.toml; do
            if ! grep -qxF "version = \"${GITHUB_REF_NAME#v}\"" "$file"; then
              echo "::error file=$file::the tag $GITHUB_REF_NAME does not match its version"
              exit 1
            fi
          done

  test:
    needs: version
    uses: ./.github/workflows/test.yml

  trials:
    needs: version
    uses: ./.github/workflows/nightly.yml
    with:
      # A release must not fail at random.
      variables: TEST_SEED=0 SEEDS=500

  build:
    needs: version
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    # The Debian package runs on Debian 12, Ubuntu 24.04 and later. `make dist` also needs the Rust
    # of this Debian.
    container: rust:1-bookworm
    steps:
      - uses: actions/checkout@v4
      - run: git config --global --add safe.directory "$PWD"
      - run: apt-get update && apt-get install -y python3-venv
      - run: make dist test-dist
      - uses: actions/upload-artifact@v4
        with:
          name: dist
          path: target/dist
          if-no-files-found: error

  other-systems:
    needs: version
    strategy:
      matrix:
        system: [ubuntu-24.04-arm, macos-latest]
    runs-on: ${{ matrix.system }}
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
      - run: packaging/wheel/build
      # It is the same for all systems, and the job `build` has it.
      - run: rm target/dist/pyzmesh-*
      - run: tar -xzf target/dist/*.tar.gz && .ci/smoke ./zmesh-*/zmesh
      - uses: actions/upload-artifact@v4
        with:
          name: dist-${{ matrix.system }}
          path: target/dist
          if-no-files-found: error

  windows:
    needs: build
    runs-on: windows-latest
    timeout-minutes: 60
    defaults:
      run:
        shell: bash
    steps:
      - run: git config --global core.symlinks true
      - uses: actions/checkout@v4
      - uses: actions/download-artifact@v4
        with:
          name: dist
          path: dist
      - name: Run the program of the archive, which MinGW has built
        run: python -m zipfile -e dist/*.zip . && .ci/smoke ./zmesh-*/zmesh.exe
      - run: pip install -r requirements.txt && maturin build --release --locked --out ../../wheel
        working-directory: packaging/wheel
      - run: pip install wheel/*.whl && .ci/smoke "$(command -v zmesh)"
      - uses: actions/upload-artifact@v4
        with:
          name: dist-windows
          path: wheel
          if-no-files-found: error

  image:
    needs: version
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
      - run: |
          version=${GITHUB_REF_NAME#v}
          helm package packaging/helm/zmesh --destination dist
          docker build -t "zmesh:$version" .
          docker run --rm "zmesh:$version" --version
          docker save "zmesh:$version" | gzip >"dist/zmesh-$version-image-x86_64.tar.gz"
        shell: bash
      - uses: actions/upload-artifact@v4
        with:
          name: dist-image
          path: dist
          if-no-files-found: error

  publish:
    needs: [test, trials, build, other-systems, windows, image]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          pattern: dist*
          merge-multiple: true
          path: dist
      - run: rm SHA256SUMS && sha256sum -- * >../SHA256SUMS && mv ../SHA256SUMS .
        working-directory: dist
      - run: gh release create "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --generate-notes dist/*
        env:
          GH_TOKEN: ${{ github.token }}

  # PyPI must list this workflow as a trusted publisher of zmesh-node and pyzmesh. Then set the
  # variable in the repository.
  pypi:
    if: vars.PUBLISH_TO_PYPI == 'true'
    needs: publish
    runs-on: ubuntu-24.04
    permissions:
      id-token: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          pattern: dist*
          merge-multiple: true
          path: all
      - run: mkdir dist && mv all/*.whl dist
      - uses: pypa/gh-action-pypi-publish@release/v1
