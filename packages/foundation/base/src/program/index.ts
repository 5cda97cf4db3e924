/** The exports for the first file of a program. */
export { runBundled, saveCodeCache } from './bundle.ts';
export { type Main, runMain } from './run-main.ts';
