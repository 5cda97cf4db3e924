/** Converts a container's requests and limits for the runtime. */
import { type ResourceRequirements, parseQuantity, quantityMillis } from '@flotilla/api';
import type { LinuxContainerResources } from '@flotilla/cri';

/** Microseconds, as Kubernetes sets it. */
const cpuPeriod = 100_000;
/** The kernel's lowest weight. Containers without a CPU request get it. */
const leastShares = 2;

export function linuxResources({ limits = {}, requests = {} }: ResourceRequirements): LinuxContainerResources {
  const { cpu, memory } = limits;
  const asked = requests['cpu'] ?? cpu ?? '0';
  return {
    cpu_shares: Math.max(leastShares, Math.floor((quantityMillis(asked) * 1024) / 1000)),
    ...(memory !== undefined && { memory_limit_in_bytes: Number(parseQuantity(memory).nanos / 1_000_000_000n) }),
    ...(cpu !== undefined && {
      cpu_period: cpuPeriod,
      cpu_quota: Number((parseQuantity(cpu).nanos * BigInt(cpuPeriod)) / 1_000_000_000n),
    }),
  };
}
