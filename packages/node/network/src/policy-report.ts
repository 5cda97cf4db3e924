import type { LabelSelector } from '@flotilla/api';
import type { ProcessIdentity } from '@flotilla/linux';

/** The content of the file in which the proxy tells the kubelet which NetworkPolicies it enforces. */
export interface PolicyReport {
  /** The proxy's process. The report of a process that has ended says nothing about the present rules. */
  readonly writer: ProcessIdentity;
  readonly problem?: string | undefined;
  /** The NetworkPolicies that are not enforced because of the problem. */
  readonly policies: readonly {
    readonly namespace?: string | undefined;
    readonly name: string;
    readonly podSelector?: LabelSelector | undefined;
  }[];
}

/** Returns the file that a proxy and a kubelet use unless their flags name one. Only root has such a file. */
export function defaultPolicyReportFile(nodeName: string): string | undefined {
  return process.getuid?.() === 0 ? `/run/flotilla-policies/${nodeName}` : undefined;
}
