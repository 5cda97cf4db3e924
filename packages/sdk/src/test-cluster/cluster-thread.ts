/**
 * The entry point of the worker thread in which a test cluster runs. A separate thread keeps the cluster responsive
 * when a test blocks its event loop or uses fake timers. The cluster's script is loaded through V8's code cache.
 */
import { fileURLToPath } from 'node:url';
import { runScript } from '@flotilla/base/program';

runScript(fileURLToPath(new URL('./cluster-script.cjs', import.meta.url)));
