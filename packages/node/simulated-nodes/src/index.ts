/** Simulated nodes: they send heartbeats and report pod status like real nodes, but run nothing. */
export { simulatedNodesOptions } from './options.ts';
export { type SimulatedNodes, type SimulatedNodesOptions, startSimulatedNodes } from './start.ts';
