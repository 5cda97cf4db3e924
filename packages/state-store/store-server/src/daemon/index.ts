/** The facts about a store member's process that other programs need. */
export { partitionRequest } from './partition.ts';
