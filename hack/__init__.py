"""Development tools that are not shipped: generators for the reference pages and the version literals."""
