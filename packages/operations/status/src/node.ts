/** The entry point `@flotilla/status/node`, with which a node reports its measurements without loading the checks. */
export { type WatchedDirectory, measureDisks } from './disks.ts';
export { type NetworkReport, type NodeReport, type ReportRequest, parseReportRequest } from './node-report.ts';
export { createDiskWriter } from './disk-writes.ts';
export { type PortReport, reportPorts } from './port-probes.ts';
