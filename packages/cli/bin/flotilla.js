#!/usr/bin/env node
// The package.json beside this file makes it CommonJS: a process starts sooner without the loader of ES modules.
require('../dist/bundle/start.cjs');
