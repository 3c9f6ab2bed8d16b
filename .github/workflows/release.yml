# Publishes the wheels, archives, packages, images, chart and crates of a version when its tag, such
# as v0.2.0, is pushed. docs/design/releasing.md has the set-up that it needs.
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
      - uses: actions/checkout@v7
      - name: Compare the tag with the versions
        run: |
          expect() { # expect FILE LINE
            if ! grep -qxF "$2" "$1"; then
              echo "::error file=$1::the tag $GITHUB_REF_NAME needs the line $2"
              exit 1
            fi
          }
          version=${GITHUB_REF_NAME#v}
          expect Cargo.toml "version = \"$version\""
          expect packaging/python/pyproject.toml "version = \"$version\""
          expect packaging/helm/zmesh/Chart.yaml "version: $version"
          expect packaging/helm/zmesh/Chart.yaml "appVersion: $version"
      - name: Take the notes of the release from the changelog
        run: >-
          packaging/release-notes "${GITHUB_REF_NAME#v}"
          "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME" >notes.md
      - uses: actions/upload-artifact@v7
        with:
          name: notes
          path: notes.md

  test:
    needs: version
    uses: ./.github/workflows/test.yml

  trials:
    needs: version
    uses: ./.github/workflows/nightly.yml
    with:
      # A release must not fail at random, so it omits the trials that need an idle machine.
      targets: '["test-long", "test-upgrade", "test-three-hosts", "sim-edges"]'
      variables: TEST_SEED=0 SEEDS=500

  build:
    needs: version
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    # The Debian package runs on Debian 12, Ubuntu 24.04 and later.
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v7
      - run: git config --global --add safe.directory "$PWD"
      - uses: ./.github/actions/languages
      - run: make dist test-dist
      - uses: actions/upload-artifact@v7
        with:
          name: dist
          path: target/dist
          if-no-files-found: error

  debian-arm:
    needs: version
    runs-on: ubuntu-24.04-arm
    timeout-minutes: 90
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v7
      - run: git config --global --add safe.directory "$PWD"
      - run: make deb BUILD=build-pgo
      - run: apt-get update && apt-get install -y ./target/debian/*.deb && .ci/smoke /usr/bin/zmesh
      - uses: actions/upload-artifact@v7
        with:
          name: dist-debian-arm
          path: target/debian/*.deb
          if-no-files-found: error

  other-systems:
    needs: version
    strategy:
      matrix:
        system: [ubuntu-24.04-arm, macos-latest]
    runs-on: ${{ matrix.system }}
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/languages
      - run: packaging/wheel/build
      # It is the same for all systems, and the job `build` has it.
      - run: rm target/dist/pyzmesh-*
      - run: tar -xzf target/dist/*.tar.gz && .ci/smoke ./zmesh-*/zmesh
      - uses: actions/upload-artifact@v7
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
      - uses: actions/checkout@v7
      - uses: actions/download-artifact@v8
        with:
          name: dist
          path: dist
      - name: Run the program of the archive, which MinGW has built
        run: python -m zipfile -e dist/*.zip . && .ci/smoke ./zmesh-*/zmesh.exe
      - run: python packaging/third-party-licenses.py packaging/wheel/THIRD-PARTY-LICENSES
      - run: pip install -r requirements.txt && maturin build --release --locked --out ../../wheel
        working-directory: packaging/wheel
      - run: pip install wheel/*.whl && .ci/smoke "$(command -v zmesh)"
      - uses: actions/upload-artifact@v7
        with:
          name: dist-windows
          path: wheel
          if-no-files-found: error

  # Each architecture has a machine of its own, because an emulated compiler would take hours.
  image:
    needs: version
    strategy:
      matrix:
        system: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.system }}
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
      - run: |
          version=${GITHUB_REF_NAME#v}
          docker build -t "zmesh:$version" .
          docker run --rm -v "$PWD/.ci/smoke:/smoke:ro" --entrypoint /smoke "zmesh:$version" zmesh
          mkdir dist
          docker save "zmesh:$version" | gzip >"dist/zmesh-$version-image-$(uname -m).tar.gz"
        shell: bash
      - uses: actions/upload-artifact@v7
        with:
          name: dist-image-${{ matrix.system }}
          path: dist
          if-no-files-found: error

  chart:
    needs: version
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v7
      - run: helm package packaging/helm/zmesh --destination dist
      - uses: actions/upload-artifact@v7
        with:
          name: dist-chart
          path: dist
          if-no-files-found: error

  # A published crate cannot be replaced, so all must compile before anything is published.
  crates:
    needs: version
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
      - run: packaging/publish-crates --dry-run

  publish:
    needs: [test, trials, build, debian-arm, other-systems, windows, image, chart, crates]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          pattern: dist*
          merge-multiple: true
          path: dist
      - uses: actions/download-artifact@v8
        with:
          name: notes
      - run: rm SHA256SUMS && sha256sum -- * >../SHA256SUMS && mv ../SHA256SUMS .
        working-directory: dist
      - run: >-
          gh release create "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --notes-file notes.md
          --prerelease=${{ contains(github.ref_name, '-') }} dist/*
        env:
          GH_TOKEN: ${{ github.token }}

  # PyPI must list this workflow as a trusted publisher of zmesh-node and pyzmesh. It accepts only
  # one new project for a workflow and an environment, so each project has its own environment.
  pypi:
    if: vars.PUBLISH_TO_PYPI == 'true'
    needs: publish
    strategy:
      fail-fast: false
      matrix:
        project: [zmesh-node, pyzmesh]
    environment: pypi-${{ matrix.project }}
    runs-on: ubuntu-24.04
    permissions:
      id-token: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          pattern: dist*
          merge-multiple: true
          path: all
      - run: mkdir dist && mv all/"${PROJECT//-/_}"-*.whl dist
        env:
          PROJECT: ${{ matrix.project }}
      - uses: pypa/gh-action-pypi-publish@release/v1

  # Each crate must list this workflow as a trusted publisher. Then set the variable.
  crates-io:
    if: vars.PUBLISH_CRATES == 'true'
    needs: publish
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: read
      id-token: write
    steps:
      - uses: actions/checkout@v7
      - uses: rust-lang/crates-io-auth-action@v1
        id: auth
      # The job `crates` has compiled them.
      - run: packaging/publish-crates --no-verify
        env:
          CARGO_REGISTRY_TOKEN: ${{ steps.auth.outputs.token }}

  # Pushes the images of the release, and one name for both. Without IMAGE_USER, it logs in with the
  # token of the workflow, which suits GitHub's own registry.
  registry:
    if: vars.PUBLISH_IMAGE == 'true'
    needs: publish
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      packages: write
    defaults:
      run:
        shell: bash
    env:
      REGISTRY: ${{ vars.IMAGE_REGISTRY }}
      REPOSITORY: ${{ vars.IMAGE_REPOSITORY || github.repository }}
    steps:
      - uses: actions/download-artifact@v8
        with:
          pattern: dist-image-*
          merge-multiple: true
      - name: Log in
        run: |
          : "${REGISTRY:?set the variable IMAGE_REGISTRY}" "${PASSWORD:?set the secret IMAGE_PASSWORD}"
          docker login "$REGISTRY" --username "$ACCOUNT" --password-stdin <<<"$PASSWORD"
        env:
          ACCOUNT: ${{ vars.IMAGE_USER || github.actor }}
          PASSWORD: ${{ vars.IMAGE_USER == '' && github.token || secrets.IMAGE_PASSWORD }}
      - name: Push
        run: |
          version=${GITHUB_REF_NAME#v}
          image=$REGISTRY/${REPOSITORY,,}
          for machine in x86_64 aarch64; do
            docker load --input "zmesh-$version-image-$machine.tar.gz"
            docker tag "zmesh:$version" "$image:$version-$machine"
            docker push "$image:$version-$machine"
          done
          tags=(--tag "$image:$version")
          [[ $version == *-* ]] || tags+=(--tag "$image:latest")
          docker buildx imagetools create "${tags[@]}" "$image:$version-"{x86_64,aarch64}
