//! Description of the service (RFC 7644, section 4). `base` is the URL of `/scim/v2`.

use serde_json::{Value, json};

use super::limits::PAGE_SIZE_MAX;
use super::schema::{Attribute, ENTERPRISE, EXTERNAL_ID, Kind, ResourceType};

const RESOURCES: [ResourceType; 2] = [ResourceType::User, ResourceType::Group];

pub(super) fn service_provider_config(base: &str) -> Value {
    json!({
        "schemas": ["urn:ietf:params:scim:schemas:core:2.0:ServiceProviderConfig"],
        "patch": {"supported": true},
        "filter": {"supported": true, "maxResults": PAGE_SIZE_MAX},
        "bulk": {"supported": false, "maxOperations": 0, "maxPayloadSize": 0},
        "changePassword": {"supported": false},
        "sort": {"supported": false},
        "etag": {"supported": false},
        "authenticationSchemes": [{
            "type": "oauthbearertoken",
            "name": "Bearer token",
            "description": "The content of the file at scim.token_path",
        }],
        "meta": {
            "resourceType": "ServiceProviderConfig",
            "location": format!("{base}/ServiceProviderConfig"),
        },
    })
}

pub(super) fn resource_types(base: &str) -> Vec<Value> {
    let describe = |resource: ResourceType| {
        let name = resource.name();
        let mut document = document(base, "ResourceType", name, name);
        document["endpoint"] = format!("/{name}s").into();
        document["schema"] = resource.urn().into();
        if resource == ResourceType::User {
            document["schemaExtensions"] = json!([{"schema": ENTERPRISE.name, "required": false}]);
        }
        document
    };
    RESOURCES.map(describe).into()
}

pub(super) fn schemas(base: &str) -> Vec<Value> {
    let schema = |urn, name, attributes: &[Attribute]| {
        let is_own = |attribute: &&Attribute| ![EXTERNAL_ID, ENTERPRISE].contains(attribute);
        let own = attributes.iter().filter(is_own);
        let mut document = document(base, "Schema", urn, name);
        document["attributes"] = own.map(|attribute| describe(name, attribute)).collect();
        document
    };
    let [user, group] =
        RESOURCES.map(|resource| schema(resource.urn(), resource.name(), resource.attributes()));
    let enterprise = schema(ENTERPRISE.name, "EnterpriseUser", ENTERPRISE.children());
    vec![user, group, enterprise]
}

fn document(base: &str, kind: &str, id: &str, name: &str) -> Value {
    json!({
        "schemas": [format!("urn:ietf:params:scim:schemas:core:2.0:{kind}")],
        "id": id,
        "name": name,
        "meta": {"resourceType": kind, "location": format!("{base}/{kind}s/{id}")},
    })
}

fn describe(parent: &str, attribute: &Attribute) -> Value {
    let name = attribute.name;
    let is_key =
        RESOURCES.map(|resource| (resource.name(), resource.key())).contains(&(parent, name));
    let kind = match attribute.kind {
        Kind::Text | Kind::Id => "string",
        Kind::Boolean => "boolean",
        Kind::Object(_) | Kind::List(_) => "complex",
    };
    let mut description = json!({
        "name": name,
        "type": kind,
        "multiValued": matches!(attribute.kind, Kind::List(_)),
        "required": is_key,
        "caseExact": attribute.kind == Kind::Id,
        "mutability": "readWrite",
        "returned": "default",
        "uniqueness": if is_key { "server" } else { "none" },
    });
    if !attribute.children().is_empty() {
        let children = attribute.children().iter();
        description["subAttributes"] = children.map(|child| describe(name, child)).collect();
    }
    description
}
