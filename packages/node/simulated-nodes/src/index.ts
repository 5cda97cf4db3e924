/**
 * The public API of the simulated nodes, which send heartbeats and report pod status like real nodes, but run no
 * containers.
 */
export { simulatedNodesOptions } from './options.ts';
export { type SimulatedNodes, type SimulatedNodesOptions, startSimulatedNodes } from './start.ts';
