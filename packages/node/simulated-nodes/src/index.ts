/**
 * The public API of the simulated nodes, which send heartbeats and report pod status like real nodes, but run no
 * containers.
 */
export { type SimulatedNodes, startSimulatedNodes } from './start.ts';
