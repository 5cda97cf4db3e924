/**
 * The DenyServiceExternalIPs admission plugin, which rejects new `externalIPs` in Services. Otherwise any user who may
 * write a Service could redirect the traffic for any address to their own pods (CVE-2020-8554). Existing addresses may
 * be kept or removed.
 */
import type { Service } from '@flotilla/api';
import { type AdmissionPlugin, admissionRejection } from '../plugin.ts';

export const denyServiceExternalIPs: AdmissionPlugin = {
  name: 'DenyServiceExternalIPs',
  resources: ['services'],
  validate(attributes) {
    const { operation, subresource, object, current } = attributes;
    if (operation === 'DELETE' || subresource !== '') return;
    const known = new Set((current as Service | undefined)?.spec.externalIPs);
    const isNew = (object as Service).spec.externalIPs?.some((address) => !known.has(address)) === true;
    if (isNew) throw admissionRejection(attributes, 'Use of external IPs is denied by admission control.');
  },
};
