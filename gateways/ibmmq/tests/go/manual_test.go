package ibmmq

import (
	"io"
	"net/http"
	"strings"
)

type restQueue struct {
	client                       *http.Client
	server, name, user, password string
}

// call puts the text with POST. DELETE gets a message, with a query such as "?wait=5000".
func (q restQueue) call(method, query, text string) (status int, body string, err error) {
	url := q.server + "/ibmmq/rest/v3/messaging/qmgr/QM1/queue/" + q.name + "/message" + query
	request, err := http.NewRequest(method, url, strings.NewReader(text))
	if err != nil {
		return 0, "", err
	}
	request.SetBasicAuth(q.user, q.password)
	request.Header.Set("ibm-mq-rest-csrf-token", "x")
	request.Header.Set("Content-Type", "text/plain;charset=utf-8")
	response, err := q.client.Do(request)
	if err != nil {
		return 0, "", err
	}
	defer response.Body.Close()
	content, err := io.ReadAll(response.Body)
	return response.StatusCode, string(content), err
}
