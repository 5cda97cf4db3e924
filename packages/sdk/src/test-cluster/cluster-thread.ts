/**
 * The thread in which a test cluster runs: a test that computes for long, or that has replaced its timers, does
 * not hold the cluster up. Its script is run from V8's code cache.
 */
import { fileURLToPath } from 'node:url';
import { runScript } from '@flotilla/cluster/code-cache';

runScript(fileURLToPath(new URL('./cluster-script.cjs', import.meta.url)));
