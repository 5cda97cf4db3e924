/**
 * The entry point of the worker thread in which a test cluster runs. A separate thread keeps the cluster responsive
 * when a test blocks its event loop or uses fake timers.
 */
import { fileURLToPath } from 'node:url';
import { runBundled } from '@flotilla/base/program';

const program = 'test-cluster';
runBundled(fileURLToPath(new URL('./programs.chunks', import.meta.url)), { program, use: program });
