# Runs all suites for a tag. Then builds its packages, tests them, attaches them to the release, and
# publishes the site:
#   git tag v0.1.0 && git push origin v0.1.0
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  test:
    uses: ./.github/workflows/test.yml
  packages:
    needs: test
    strategy:
      # A failure on one platform keeps only its own packages from the release.
      fail-fast: false
      matrix:
        # The oldest images: programs run with the C library of the machine that builds them, or a later one.
        machine: [ubuntu-22.04, ubuntu-22.04-arm, macos-15]
    runs-on: ${{ matrix.machine }}
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-node@v4
        with:
          node-version: 20
      - name: The tag names the version of the source
        run: grep -qx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - name: Install tools for macOS
        if: runner.os == 'macOS'
        run: brew install coreutils gnu-tar go
      - name: Install tools for Linux
        if: runner.os == 'Linux'
        run: |
          sudo apt-get update
          sudo apt-get install -y debian-archive-keyring debootstrap golang-go lintian python3-venv skopeo unzip
      - name: Install the newest stable Rust
        run: rustup update stable --no-self-update
      - name: Build
        run: cargo xtask package
      - name: Install each package in an empty root, and run its first example
        if: runner.os == 'Linux'
        run: sudo --preserve-env=PATH packaging/test
      - name: Run the packages as services, and the image in Docker
        if: runner.os == 'Linux'
        run: |
          built="PACKAGES= DIST=$PWD/dist PROGRAM=$PWD/target/dist/aspen"
          sudo --preserve-env=PATH env $built packaging/test-service package cluster archive
          sudo --preserve-env=PATH env $built packaging/test-image
      - name: Unpack each package, and run its first example
        if: runner.os == 'macOS'
        run: packaging/test-macos
      - uses: actions/upload-artifact@v4
        with:
          name: packages-${{ matrix.machine }}
          # Each platform makes the same list, and checksums of only its own files.
          path: |
            dist
            !dist/SHA256SUMS
  publish:
    needs: [test, packages]
    if: ${{ !cancelled() && needs.test.result == 'success' }}
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v4
      - uses: actions/download-artifact@v4
        with:
          pattern: packages-*
          path: platforms
      # One after the other, since all platforms have a THIRD-PARTY.txt. It fails if no platform has packages.
      - name: Collect the packages, and write their checksums
        run: |
          mkdir dist
          find platforms -type f -print0 | xargs -0 -n 1 cp -t dist
          packaging/checksums
      - name: Attach the packages to the release
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          gh release view "$GITHUB_REF_NAME" >/dev/null 2>&1 || gh release create "$GITHUB_REF_NAME" --generate-notes
          gh release upload "$GITHUB_REF_NAME" dist/* --clobber
  site:
    needs: publish
    # Without this, the failure of one platform would skip the site too.
    if: ${{ !cancelled() && needs.publish.result == 'success' }}
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    permissions:
      contents: read
      id-token: write
      pages: write
    environment:
      name: github-pages
      url: ${{ steps.deploy.outputs.page_url }}
    env:
      # In CI, the scripts would otherwise build outside of the checkout.
      CARGO_TARGET_DIR: ${{ github.workspace }}/target
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-node@v4
        with:
          node-version: 20
      - run: rustup update stable --no-self-update
      - run: site/build --rust
      - uses: actions/upload-pages-artifact@v3
        with:
          path: target/site/html
      - id: deploy
        uses: actions/deploy-pages@v4
