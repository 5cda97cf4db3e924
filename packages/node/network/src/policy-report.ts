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
