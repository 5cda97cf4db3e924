#!/bin/sh
// 2>/dev/null; exec node -- "$0" "$@"
// The shell runs the line above, and Node skips it. Without `--`, Node would take our flag --env-file as its own, and
// obey a NODE_OPTIONS in that file. `env -S` would do the same, but BusyBox lacks it.
//
// This file is the `flotilla` executable. The package.json in this directory marks it as CommonJS, because Node starts
// faster without the ES module loader.

// Without this check, an older Node fails inside the bundle, and prints a long line of minified code.
const [major, minor] = process.versions.node.split('.').map(Number);
if (major < 20 || (major === 20 && minor < 15)) {
  console.error(`flotilla: Node 20.15 or newer is needed, and ${process.execPath} is Node ${process.versions.node}`);
  process.exit(1);
}
require('../dist/bundle/start.cjs');
