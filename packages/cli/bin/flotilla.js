#!/usr/bin/env node
// This file is the `flotilla` executable. The package.json in this directory marks it as CommonJS, because Node starts
// faster without the ES module loader.
require('../dist/bundle/start.cjs');
