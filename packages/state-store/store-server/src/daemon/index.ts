/** The daemon of a store member, for the programs that run it in their own process. */
export { type store } from './daemon.ts';
export { partitionRequest } from './partition.ts';
