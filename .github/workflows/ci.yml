# This workflow passes actionlint, but has not run on GitHub Actions yet.
name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  ci:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    container:
      # The variable names an image of Debian 12 whose defaults are GCC 16 and CMake 4.4.
      image: ${{ vars.CI_IMAGE }}
      # The cluster tests create namespaces and loop devices, and leave orphaned processes to init.
      # corosync needs more shared memory than Docker's default.
      options: --privileged --init --shm-size 2g
      volumes:
        - /dev:/dev
        - /var/tmp:/var/tmp
    steps:
      - uses: actions/checkout@v4
      - run: .ci/run
