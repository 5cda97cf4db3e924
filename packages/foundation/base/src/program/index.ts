/** What the first file of a program needs. */
export { runBundled, saveCodeCache } from './bundle.ts';
export { type Main, runMain } from './run-main.ts';
