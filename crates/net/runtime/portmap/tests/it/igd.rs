//! A gateway that speaks UPnP-IGD: found by UDP, asked by HTTP.

use std::net::{Ipv4Addr, SocketAddrV4};
use std::sync::{Arc, Mutex};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UdpSocket};

const SERVICE: &str = "urn:schemas-upnp-org:service:WANIPConnection:1";

/// A port that is mapped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) outside: u16,
    pub(crate) inside: u16,
    pub(crate) client: String,
}

type Entries = Arc<Mutex<Vec<Entry>>>;

/// Changes the body of an answer.
pub(crate) type Tamper = fn(String) -> String;

/// Runs until the test's runtime ends.
pub(crate) struct Igd {
    /// Where it is looked for.
    pub(crate) search: SocketAddrV4,
    pub(crate) entries: Entries,
}

impl Igd {
    /// A gateway on a loopback address of its own, whose answers are what `tamper` makes of them.
    pub(crate) async fn start(host: u8, tamper: Tamper) -> Self {
        let ip = Ipv4Addr::new(127, 0, 6, host);
        let finder = UdpSocket::bind((ip, 0)).await.unwrap();
        let listener = TcpListener::bind((ip, 0)).await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let search = SocketAddrV4::new(ip, finder.local_addr().unwrap().port());
        let entries = Entries::default();
        tokio::spawn(async move {
            let mut buffer = [0; 2_048];
            while let Ok((_, from)) = finder.recv_from(&mut buffer).await {
                let found =
                    format!("HTTP/1.1 200 OK\r\nLOCATION: http://{ip}:{port}/root.xml\r\n\r\n");
                finder.send_to(found.as_bytes(), from).await.unwrap();
            }
        });
        let list = entries.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(answer(stream, list.clone(), tamper));
            }
        });
        Self { search, entries }
    }
}

async fn answer(mut stream: TcpStream, entries: Entries, tamper: Tamper) -> Option<()> {
    let mut request = String::new();
    let mut buffer = [0; 4_096];
    let is_whole = |request: &str| {
        let (head, body) = request.split_once("\r\n\r\n")?;
        let head = head.to_lowercase();
        let len = field(&head, "content-length: ", "\r\n").unwrap_or("0").parse().ok()?;
        (body.len() >= len).then_some(())
    };
    while is_whole(&request).is_none() {
        let len = stream.read(&mut buffer).await.ok().filter(|len| *len > 0)?;
        request.push_str(std::str::from_utf8(&buffer[..len]).ok()?);
    }
    let (status, body) = reply(&request, &mut entries.lock().unwrap());
    let body = tamper(body);
    let head = format!("HTTP/1.1 {status}\r\nContent-Length: {}\r\n", body.len());
    // The client may have gone.
    let _ = stream.write_all(format!("{head}Connection: close\r\n\r\n{body}").as_bytes()).await;
    Some(())
}

fn field<'a>(text: &'a str, before: &str, after: &str) -> Option<&'a str> {
    let (_, rest) = text.split_once(before)?;
    Some(rest.split_once(after).map_or(rest, |(field, _)| field))
}

fn reply(request: &str, entries: &mut Vec<Entry>) -> (&'static str, String) {
    let number = |name: &str| {
        let text = field(request, &format!("<{name}>"), "<").unwrap_or("0");
        text.parse::<u16>().unwrap()
    };
    let action = field(request, &format!("{SERVICE}#"), "\"").unwrap_or_default();
    let result = match action {
        "" if request.starts_with("GET /root.xml") => return ("200 OK", root()),
        "" => return ("200 OK", schema()),
        "GetExternalIPAddress" => {
            "<NewExternalIPAddress>127.0.0.1</NewExternalIPAddress>".to_owned()
        }
        "AddPortMapping" => {
            let client = field(request, "<NewInternalClient>", "<").unwrap_or_default().to_owned();
            let outside = number("NewExternalPort");
            let inside = number("NewInternalPort");
            let entry = Entry { outside, inside, client };
            entries.retain(|other| other.outside != entry.outside);
            entries.push(entry);
            String::new()
        }
        "DeletePortMapping" => {
            entries.retain(|entry| entry.outside != number("NewExternalPort"));
            String::new()
        }
        "GetGenericPortMappingEntry" => {
            match entries.get(usize::from(number("NewPortMappingIndex"))) {
                Some(entry) => listed(entry),
                None => return ("500 Internal Server Error", fault()),
            }
        }
        _ => return ("500 Internal Server Error", fault()),
    };
    let result = format!("<u:{action}Response xmlns:u=\"{SERVICE}\">{result}</u:{action}Response>");
    ("200 OK", envelope(&result))
}

fn envelope(body: &str) -> String {
    let space = "http://schemas.xmlsoap.org/soap/envelope/";
    format!("<s:Envelope xmlns:s=\"{space}\"><s:Body>{body}</s:Body></s:Envelope>")
}

fn fault() -> String {
    let error = "<errorCode>713</errorCode><errorDescription>none</errorDescription>";
    envelope(&format!("<s:Fault><detail><UPnPError>{error}</UPnPError></detail></s:Fault>"))
}

fn listed(entry: &Entry) -> String {
    format!(
        "<NewRemoteHost></NewRemoteHost><NewExternalPort>{}</NewExternalPort>\
         <NewProtocol>UDP</NewProtocol><NewInternalPort>{}</NewInternalPort>\
         <NewInternalClient>{}</NewInternalClient><NewEnabled>1</NewEnabled>\
         <NewPortMappingDescription>x</NewPortMappingDescription>\
         <NewLeaseDuration>7200</NewLeaseDuration>",
        entry.outside, entry.inside, entry.client
    )
}

fn root() -> String {
    format!(
        "<root><device><serviceList><service><serviceType>{SERVICE}</serviceType>\
         <SCPDURL>/scpd.xml</SCPDURL><controlURL>/control</controlURL></service></serviceList>\
         </device></root>"
    )
}

fn schema() -> String {
    let argument =
        |name: &&str| format!("<argument><name>{name}</name><direction>in</direction></argument>");
    let action = |name, arguments: &[&str]| {
        let arguments: String = arguments.iter().map(argument).collect();
        format!("<action><name>{name}</name><argumentList>{arguments}</argumentList></action>")
    };
    let outside = "NewExternalPort";
    let protocol = "NewProtocol";
    let inside = ["NewInternalPort", "NewInternalClient", "NewEnabled", "NewLeaseDuration"];
    let add = action("AddPortMapping", &[&[outside, protocol][..], &inside].concat());
    let delete = action("DeletePortMapping", &[outside, protocol]);
    format!("<scpd><actionList>{add}{delete}</actionList></scpd>")
}
