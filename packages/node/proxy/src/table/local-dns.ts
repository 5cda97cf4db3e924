/** Each machine has a DNS server of its own, so that name resolution depends on no other machine. */
import type { EndpointSlice } from '@flotilla/api';

/** Makes `address` the only endpoint of the Service `kube-dns`, unless its endpoints are pods: somebody has then installed another server. */
export function withLocalDns(slices: readonly EndpointSlice[], address: string): readonly EndpointSlice[] {
  return slices.map((slice) => {
    const { namespace, labels } = slice.metadata;
    const isDns = namespace === 'kube-system' && labels?.['kubernetes.io/service-name'] === 'kube-dns';
    return isDns && slice.endpoints.every(({ targetRef }) => !targetRef)
      ? { ...slice, endpoints: [{ addresses: [address] }] }
      : slice;
  });
}
