# Pushing a tag vX.Y.Z publishes the image and the chart to the repository's own GitHub packages, and attaches the
# chart, the CRD and the wheels to a GitHub release.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  ci:
    uses: ./.github/workflows/ci.yaml

  release:
    needs: ci
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
      packages: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11"
      - uses: azure/setup-helm@v4
      - name: Check that the tag matches pyproject.toml
        run: |
          version=$(make --silent version)
          if [ "$GITHUB_REF_NAME" != "v$version" ]; then
            echo "::error::The tag is $GITHUB_REF_NAME, but pyproject.toml has version $version."
            exit 1
          fi
          echo "VERSION=$version" >>"$GITHUB_ENV"
          echo "PACKAGES=ghcr.io/${GITHUB_REPOSITORY,,}" >>"$GITHUB_ENV" # image names must be in lower case
      - name: Build the image, the chart and the wheels
        run: make image dist REPOSITORY="$PACKAGES/operator"
      - name: Push the image and the chart
        env:
          TOKEN: ${{ github.token }}
        run: |
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          docker push "$PACKAGES/operator:$VERSION"
          helm push "dist/agentscaler-$VERSION.tgz" "oci://$PACKAGES/charts"
      - name: Create the release
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          awk -v heading="## [$VERSION]" '/^## / { found = index($0, heading) == 1; next } found' CHANGELOG.md >notes.md
          gh release create "$GITHUB_REF_NAME" --verify-tag --notes-file notes.md dist/*
