//! HTTP responses of clients.

/// Maximum number of headers in an answer; clients send up to three.
const HEADERS_MAX: usize = 32;

/// Returns the status code and the body of an answer; `None` if it is not an HTTP response.
pub fn split_answer(http: &[u8]) -> Option<(u16, &[u8])> {
    let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
    let mut response = httparse::Response::new(&mut headers);
    let Ok(httparse::Status::Complete(head)) = response.parse(http) else {
        return None;
    };
    Some((response.code?, http.get(head..)?))
}
