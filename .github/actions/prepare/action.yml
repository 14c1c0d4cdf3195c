name: Prepare
description: Installs what .ci/run and scripts/check-release require, and restores compiled dependencies.

inputs:
  cache:
    description: The name of the cache. Jobs that compile other things need other names.
    required: true

runs:
  using: composite
  steps:
    - uses: dtolnay/rust-toolchain@v1
      with:
        toolchain: ${{ env.RUSTUP_TOOLCHAIN }}
        components: clippy, rustfmt
    - uses: actions/setup-node@v5
      with:
        node-version: 20
    - uses: mamba-org/setup-micromamba@v3
      with:
        init-shell: none
    - run: |
        apt-get update && apt-get install --yes python3-venv
        git config --global --add safe.directory "$PWD"
      shell: bash
    - uses: Swatinem/rust-cache@v2
      with:
        key: ${{ inputs.cache }}
        # Only main writes the cache, so that branches do not evict it.
        save-if: ${{ github.ref == 'refs/heads/main' }}
