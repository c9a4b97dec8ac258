//! Scenario of the recorded log of the cluster's certificate.

use hydrascale_proto::state::v1;

use crate::testing::Tailnet;

/// Configures and enables ACME, stores progress, and turns it off.
pub(super) fn scenario() -> Tailnet {
    let mut net = Tailnet::new();
    net.add_node(1);
    let settings =
        Some(v1::AcmeSettings { hostname: "hs.example.org".into(), ..Default::default() });
    for (replica_id, settings) in [(1, &settings), (2, &settings), (1, &settings), (2, &None)] {
        net.ok(v1::ConfigureAcme {
            replica_id,
            settings: settings.clone(),
            listener_error: "address in use".into(),
        });
    }
    for only_before_tailnet in [true, false] {
        net.ok(v1::SetAcmeMode { mode: v1::AcmeMode::TlsOnly.into(), only_before_tailnet });
        net.apply(v1::RenewAcmeCertificate {});
    }
    for replaces in [0, 0, 1] {
        let progress =
            Some(Box::new(v1::AcmeProgress { settings: settings.clone(), ..Default::default() }));
        net.apply(v1::SetAcmeProgress { replaces, progress });
    }
    net.ok(v1::SetAcmeMode::default());
    net
}
