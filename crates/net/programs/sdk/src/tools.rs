//! Functions that AI agents call: those of this program, and those of all other nodes.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use net_mesh_tools::{MeshTools, Selection, offer_tools};
use net_node::Callers;
use net_tools::{
    LocalTools, Provider, Tool, ToolDescriptor, ToolEvent, ToolFailure, ToolHost, ToolId,
    ToolParts, ToolRun,
};
use serde_json::Value as Tree;
use tokio::time::Instant;

use crate::calls::PROVIDER_TIME;
use crate::node::Task;
use crate::serving::{Serving, json_of};
use crate::{Error, ErrorKind, Function, Items, Json, Node};

/// Time between two checks for a tool: nodes tell theirs in answers, which no offer announces.
const SCAN_INTERVAL: Duration = Duration::from_millis(20);

/// A function as a tool.
fn tool(parts: ToolParts, function: Arc<dyn Function>) -> Tool {
    Tool::described(parts, move |arguments: Tree, _| {
        let work = function.call(vec![Json::from(&arguments).into()]);
        async move {
            let done = async { json_of(work.await?)?.parse() }.await;
            done.map_err(|error: Error| {
                let code = if error.code.is_empty() { "failed".to_owned() } else { error.code };
                ToolFailure { code: code.into(), message: error.message, details: None }
            })
        }
    })
}

/// How a provider of models writes a tool, or how this project does.
fn written(tool: &ToolDescriptor, provider: Option<&str>) -> Result<Tree, Error> {
    let provider = match provider {
        None => return Ok(serde_json::to_value(tool).unwrap_or_default()),
        Some("openai") => Provider::OpenAi,
        Some("anthropic") => Provider::Anthropic,
        Some("gemini") => Provider::Gemini,
        Some("mcp") => Provider::Mcp,
        Some(other) => {
            let message = format!("no provider {other:?}");
            return Err(Error::new(ErrorKind::InvalidArgument, message)
                .with_hint("Use openai, anthropic, gemini or mcp"));
        }
    };
    Ok(provider.tool(tool))
}

impl Node {
    /// Offers functions as tools, in place of none: a node offers one set.
    pub(crate) fn serve_tools(
        &self,
        tools: Vec<(Json, Arc<dyn Function>)>,
    ) -> Result<Arc<Serving>, Error> {
        let tools = tools
            .into_iter()
            .map(|(parts, function)| Ok(tool(parts.parse()?, self.calls().track(function))));
        let tools = LocalTools::new(tools.collect::<Result<Vec<_>, Error>>()?);
        let tools =
            tools.map_err(|error| Error::new(ErrorKind::InvalidArgument, error.to_string()))?;
        let offered = offer_tools(self.mesh()?, tools, Callers::ALL)?;
        Ok(Serving::start(self, Task::Plain(Box::new(offered))))
    }

    /// The tools of all other nodes.
    fn mesh_tools(&self) -> Result<&MeshTools, Error> {
        let mesh = self.mesh()?;
        Ok(self.other_tools().get_or_init(|| MeshTools::new(mesh.clone(), Selection::default())))
    }

    async fn heard_tools(&self) -> Result<Vec<Arc<ToolDescriptor>>, Error> {
        self.entered().await?;
        let host = self.mesh_tools()?;
        if let Some(looked) = host.changed(0) {
            looked.await;
        }
        Ok(host.list(usize::MAX).await.tools)
    }

    /// What the tools of the mesh say of themselves, in the form of a provider of models.
    pub(crate) async fn tools(&self, provider: Option<String>) -> Result<Json, Error> {
        let tools = self.heard_tools().await?;
        let tools = tools.iter().map(|tool| written(tool, provider.as_deref()));
        Ok(Json::from(&Tree::Array(tools.collect::<Result<_, Error>>()?)))
    }

    /// The tool with a name, with or without the hash at its end, or as models have it.
    async fn find_tool(&self, name: &str) -> Result<ToolId, Error> {
        let end = Instant::now() + PROVIDER_TIME;
        let plain = name.replace("__", ".");
        loop {
            let tools = self.heard_tools().await?;
            let is_named = |id: &&ToolId| id.as_str() == plain || id.without_hash() == Some(&plain);
            let mut found = tools.iter().map(|tool| tool.id()).filter(is_named);
            match (found.next(), found.next()) {
                (Some(tool), None) => return Ok(tool.clone()),
                (Some(_), Some(_)) => {
                    let message = format!("several nodes have different tools named {name:?}");
                    return Err(Error::new(ErrorKind::Conflict, message)
                        .with_hint("Use a whole id of the list of tools"));
                }
                (None, _) if Instant::now() >= end => {
                    let message = format!("no node offers the tool {name:?}");
                    return Err(Error::new(ErrorKind::NotFound, message)
                        .with_hint("Start the program that offers it, or check the name"));
                }
                (None, _) => tokio::time::sleep(SCAN_INTERVAL).await,
            }
        }
    }

    async fn run_tool(&self, name: &str, arguments: &Json) -> Result<ToolRun, Error> {
        let arguments = arguments.parse()?;
        let tool = self.find_tool(name).await?;
        Ok(self.mesh_tools()?.call(&tool, arguments))
    }

    /// Calls a tool, and returns its result.
    pub(crate) async fn call_tool(&self, name: &str, arguments: &Json) -> Result<Json, Error> {
        let mut events = self.run_tool(name, arguments).await?;
        while let Some(event) = events.next().await {
            match event {
                ToolEvent::Result { data } => return Ok(Json::from(&data)),
                ToolEvent::Error(failure) => {
                    let message = format!("{name}: {}", failure.message);
                    return Err(Error::new(ErrorKind::CallFailed, message).with_code(failure.code));
                }
                _ => {}
            }
        }
        Err(Error::new(ErrorKind::Unavailable, format!("{name}: the call ended without a result")))
    }

    /// Calls a tool, and returns all that it tells meanwhile, with the result or an error at the end.
    pub(crate) async fn follow_tool(
        &self,
        name: &str,
        arguments: &Json,
    ) -> Result<Arc<Items>, Error> {
        let events = self.run_tool(name, arguments).await?;
        Ok(Items::new(
            events.map(|event| Ok(Json::from(&serde_json::to_value(&event).unwrap_or_default()))),
        ))
    }
}
