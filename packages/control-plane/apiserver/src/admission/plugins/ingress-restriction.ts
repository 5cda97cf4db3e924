/**
 * Lets the ingress controller write no ConfigMaps but its records of hosts. A role cannot name a prefix, and other
 * ConfigMaps in `kube-system` hold the nodes' identities and the revoked keys.
 */
import { hostRecordPrefix, ingressUser } from '@flotilla/api';
import { type AdmissionPlugin, admissionRejection } from '../plugin.ts';

export const ingressRestriction: AdmissionPlugin = {
  name: 'IngressRestriction',
  resources: ['configmaps'],
  validate(attributes) {
    if (attributes.user.name === ingressUser && !attributes.name.startsWith(hostRecordPrefix))
      throw admissionRejection(
        attributes,
        `the ingress controller may write only ConfigMaps named ${hostRecordPrefix}*`,
      );
  },
};
