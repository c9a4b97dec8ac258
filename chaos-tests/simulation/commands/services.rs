//! Services, their hosts, and the reports of nodes.

use hydrascale_proto::state::v1;

use super::draw::{Draw, Drawn, Needs, TAGS};

/// Nodes and DNS records have some of these labels, too.
const SERVICES: [&str; 4] = ["svc:web", "svc:wiki", "svc:api", "svc:files"];
const PORTS: [&str; 2] = ["tcp:80", "tcp:443"];

impl Draw<'_> {
    fn service_name(&self) -> Drawn<String> {
        let service = self.pick(self.state.services().iter());
        Ok(self.or_unknown(&service.ok_or(Needs("PutService"))?.name))
    }

    fn host_id(&self) -> Drawn<u64> {
        let node = self.prefer(self.state.nodes(), |node| !node.tags.is_empty(), "SetNodeTags")?;
        Ok(node.id.0)
    }

    pub(super) fn put_service(&self) -> Drawn<v1::PutService> {
        let address = self.maybe(20, || format!("100.64.0.{}", self.range(1..20)));
        let definition = v1::ServiceDefinition {
            name: self.text(&SERVICES),
            addresses: address.into_iter().collect(),
            ports: self.texts(40, &PORTS),
            tags: self.texts(20, &TAGS),
            ..Default::default()
        };
        Ok(v1::PutService {
            definition: Some(definition),
            must_be_new: self.chance(20),
            entropy: self.number(),
        })
    }

    pub(super) fn delete_service(&self) -> Drawn<v1::DeleteService> {
        let name = self.service_name()?;
        Ok(v1::DeleteService { name })
    }

    pub(super) fn decide_service_host(&self) -> Drawn<v1::DecideServiceHost> {
        Ok(v1::DecideServiceHost {
            name: self.service_name()?,
            node_id: self.host_id()?,
            approved: self.maybe(85, || self.chance(80)),
        })
    }

    pub(super) fn report_services(&self) -> Drawn<v1::ReportServices> {
        let advertised = |name| v1::AdvertisedService {
            name,
            ports: self.texts(85, &PORTS),
            active: self.chance(85),
        };
        let names = self.texts(60, &SERVICES);
        Ok(v1::ReportServices {
            node_id: self.host_id()?,
            hash: names.concat(),
            services: names.into_iter().map(advertised).collect(),
        })
    }
}
