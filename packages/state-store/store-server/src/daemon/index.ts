/** What other programs need to know about the process of a store member. */
export { partitionRequest } from './partition.ts';
