// Settings of the tailnet, and its integrations.

import { can } from '../live';
import { ArchiveSettings } from '../settings/archive';
import { MachineSettings } from '../settings/machines';
import { Reservations } from '../settings/reservations';
import { SingleSignOn } from '../settings/sso';
import { LogStreams } from '../settings/streams';
import { Webhooks } from '../settings/webhooks';
import { Page } from '../ui';

export const Settings = () => (
  <Page title="Settings" summary="Changes take effect immediately.">
    {can('feature_settings:read') && <MachineSettings />}
    <SingleSignOn />
    {can('feature_settings:read') && <ArchiveSettings />}
    {can('webhooks:read') && <Webhooks />}
    {can('logs:configuration:read') && <LogStreams />}
    {can('policy_file:read') && <Reservations />}
  </Page>
);
