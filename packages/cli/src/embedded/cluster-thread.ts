/**
 * The thread in which an embedded cluster runs: a test that computes for long, or that has replaced its timers, does
 * not hold the cluster up. Its script is run with the code that V8 compiled for it earlier.
 */
import { fileURLToPath } from 'node:url';
import { runScript } from '../kept-code.ts';

runScript(fileURLToPath(new URL('./cluster-script.cjs', import.meta.url)));
