/** What the first file of a program needs. */
export { runScript, saveCodeCache } from './code-cache.ts';
export { preventExitDeadlock } from './exit-deadlock.ts';
