//! Routes under `/services` and `/vip-services`.

mod hosts;

use hydrascale_api_types::v2::services::{self as endpoints, ServiceJson, ServicesResponse};
use hydrascale_api_types::{Empty, NoBody};
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{
    DeleteService, PutService, ServiceAnnotation, ServiceDefinition,
};
use hydrascale_state::{Part, Service, State};

use crate::call::Call;
use crate::error::{ApiError, ApiResult};
use crate::routes::{Path, Routes};
use crate::v1::nodes::check_tags_defined;

/// Length of `svc:` and the longest DNS label.
const NAME_BYTES_MAX: usize = 67;

pub(super) fn routes() -> Routes {
    Routes::default()
        .serve(endpoints::LIST_SERVICES, list)
        .serve(endpoints::CREATE_SERVICE, create)
        .serve(endpoints::GET_SERVICE, get)
        .serve(endpoints::SET_SERVICE, set)
        .serve(endpoints::DELETE_SERVICE, delete)
        .serve(endpoints::LIST_VIP_SERVICES, list)
        .serve(endpoints::GET_VIP_SERVICE, get)
        .serve(endpoints::SET_VIP_SERVICE, set)
        .serve(endpoints::DELETE_VIP_SERVICE, delete)
        .merge(hosts::routes())
}

async fn list(call: Call, _: Path<1>, _: NoBody) -> ApiResult<ServicesResponse> {
    let state = call.state();
    let vip_services = state.services().iter().map(|service| render(service)).collect();
    Ok(ServicesResponse { vip_services })
}

async fn get(call: Call, [_, name]: Path<2>, _: NoBody) -> ApiResult<ServiceJson> {
    find(&call.state(), &name).map(render)
}

async fn create(mut call: Call, _: Path<1>, body: ServiceJson) -> ApiResult<ServiceJson> {
    let name = body.name.clone().unwrap_or_default();
    call.set_target(format!("name {name:.67}"));
    put(&call, &call.state_for([]), definition(name, body), true).await
}

pub(crate) async fn set(
    call: Call,
    [_, name]: Path<2>,
    body: ServiceJson,
) -> ApiResult<ServiceJson> {
    if body.name.as_ref().is_some_and(|given| !given.is_empty() && *given != name) {
        let detail = "the name differs from the name in the path, and a service cannot be renamed: \
                      create a new service and delete the old one";
        return Err(ApiError::bad_request(detail).at("body.name"));
    }
    put(&call, &call.state_for([]), definition(name, body), false).await
}

async fn put(
    call: &Call,
    state: &State,
    definition: ServiceDefinition,
    must_be_new: bool,
) -> ApiResult<ServiceJson> {
    call.depend_on([Part::Service(definition.name.clone())]);
    let old = state.services().get(&definition.name);
    let mut added = definition.tags.clone();
    added.retain(|tag| old.is_none_or(|old| !old.tags.contains(tag)));
    check_tags_defined(call, state, &added).await?;
    let name = definition.name.clone();
    let op = Op::PutService(PutService {
        definition: Some(definition),
        must_be_new,
        entropy: rand::random(),
    });
    let proposed = call.propose(op).await;
    proposed.map_err(|error| ApiError::from(error).audit_conflict())?;
    find(&call.newest_state(), &name).map(render)
}

pub(crate) async fn delete(call: Call, [_, name]: Path<2>, _: NoBody) -> ApiResult<Empty> {
    if name.len() > NAME_BYTES_MAX {
        // No state has such a service, so the name need not travel through the log.
        find(&call.state_for([]), &name)?;
    }
    let op = Op::DeleteService(DeleteService { name });
    call.propose(op).await?;
    Ok(Empty {})
}

fn find<'a>(state: &'a State, name: &str) -> ApiResult<&'a Service> {
    let service = state.services().get(name).map(|service| &**service);
    let name = format!("{name:.80}");
    service.ok_or_else(|| {
        ApiError::not_found(format!("there is no service {name:?}: see `services list`"))
    })
}

fn definition(name: String, body: ServiceJson) -> ServiceDefinition {
    let annotations =
        body.annotations.into_iter().flatten().map(|(key, value)| ServiceAnnotation { key, value });
    ServiceDefinition {
        name,
        addresses: body.addrs.unwrap_or_default(),
        display_name: body.display_name.unwrap_or_default(),
        comment: body.comment.unwrap_or_default(),
        annotations: annotations.collect(),
        ports: body.ports.unwrap_or_default(),
        tags: body.tags.unwrap_or_default(),
    }
}

pub(crate) fn render(service: &Service) -> ServiceJson {
    ServiceJson {
        name: Some(service.name.clone()),
        display_name: Some(service.display_name.clone()),
        addrs: Some(service.addresses.iter().map(ToString::to_string).collect()),
        comment: Some(service.comment.clone()),
        annotations: Some(service.annotations.clone()),
        ports: Some(service.ports.clone()),
        tags: Some(service.tags.clone()),
    }
}
